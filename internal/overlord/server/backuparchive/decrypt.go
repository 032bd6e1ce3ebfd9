package backuparchive

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"filippo.io/age"
	"filippo.io/age/armor"
)

const (
	magicAge = "age-encryption.org/" // An encrypted file begins so, unless age -a has made it.

	maxLayers = 2       // Somebody may encrypt an encrypted archive again.
	maxLine   = 1 << 10 // maxLine limits the bytes of the first line of age -a, with the blanks before it.
)

// ErrEncrypted is returned for an encrypted archive if no identity is given.
var ErrEncrypted = errors.New("the backup is encrypted")

// decryptArchive removes any encryption by age from a file, and reports whether there was one.
func decryptArchive(r io.Reader, identities []age.Identity) (_ io.Reader, wasEncrypted bool, _ error) {
	for layers := 0; ; layers++ {
		buffer := bufio.NewReaderSize(r, 64<<10)
		head, err := buffer.Peek(maxLine)
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, false, readError(err)
		}
		isArmored := bytes.HasPrefix(bytes.TrimSpace(head), []byte(armor.Header))

		switch {
		case bytes.HasPrefix(head, []byte(magicGzip)):
			return buffer, layers > 0, nil
		case !isArmored && !bytes.HasPrefix(head, []byte(magicAge)), layers == maxLayers:
			return nil, false, damaged("the file is not in the format that dominion backup writes")
		case len(identities) == 0:
			return nil, false, ErrEncrypted
		case isArmored:
			r, err = age.Decrypt(armor.NewReader(buffer), identities...)
		default:
			r, err = age.Decrypt(buffer, identities...)
		}
		if _, other := errors.AsType[*age.NoIdentityMatchError](err); other {
			return nil, false, errors.New("none of the specified keys can decrypt the backup")
		}
		if err != nil {
			return nil, false, fmt.Errorf("decrypt: %w", err)
		}
	}
}
