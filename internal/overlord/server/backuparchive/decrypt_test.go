package backuparchive

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"filippo.io/age"
	"filippo.io/age/armor"
)

// encryptText does what age -a does.
func encryptText(t *testing.T, plain []byte, to age.Recipient) []byte {
	t.Helper()
	var text bytes.Buffer
	armored := armor.NewWriter(&text)
	w, err := age.Encrypt(armored, to)
	if err != nil {
		t.Fatal(err)
	}
	_, err = w.Write(plain)
	if err := errors.Join(err, w.Close(), armored.Close()); err != nil {
		t.Fatal(err)
	}
	return text.Bytes()
}

func TestArchiveThatAgeHasEncryptedAgainOpens(t *testing.T) {
	key, _ := age.GenerateX25519Identity()
	plain := compress(forge(t, nil, soundEntries()...))
	text := encryptText(t, plain, key.Recipient())
	binary, _ := io.ReadAll(armor.NewReader(bytes.NewReader(text)))
	twice := encryptText(t, binary, key.Recipient())
	for _, tt := range []struct {
		name string
		file []byte
		want string
	}{
		{"as text", text, "<nil>"},
		{"pasted on Windows", append([]byte("\r\n"), bytes.ReplaceAll(text, []byte("\n"), []byte("\r\n"))...), "<nil>"},
		{"twice", twice, "<nil>"},
		{"three times", encryptText(t, twice, key.Recipient()), "is not in the format"},
		{"cut short", text[:len(text)-100], "not a valid backup"},
		{"with a line without end", []byte(armor.Header + "\n" + strings.Repeat("A", 1<<20)), "column limit exceeded"},
	} {
		a, err := openArchive(bytes.NewReader(tt.file), []age.Identity{key})
		if !strings.Contains(fmt.Sprint(err), tt.want) || err == nil && !a.encrypted {
			t.Errorf("%s: %v; want %s", tt.name, err, tt.want)
		}
		if _, err := openArchive(bytes.NewReader(tt.file), nil); !errors.Is(err, ErrEncrypted) {
			t.Errorf("%s, without a key: %v; want %v", tt.name, err, ErrEncrypted)
		}
	}
}
