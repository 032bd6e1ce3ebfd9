package files

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"dominion/blob"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/wire/bundle"
)

func appendToBatch(batch []byte, d blob.Digest, content string) []byte {
	return append(bundle.Header{Digest: d, Size: int64(len(content))}.Append(batch), content...)
}

func postBatch(t *testing.T, sv *Sender, c caller.Caller, batch []byte) string {
	body := bundle.NewShrinker(bytes.NewReader(batch), bundle.Far)
	return ask(t, sv, c, http.MethodPost, "batches/"+strings.Repeat("0", 32), body)
}

func TestBatchStoresNoWrongBytes(t *testing.T) {
	t.Parallel()
	sv := newService(t)
	batch := appendToBatch(appendToBatch(nil, digestOf("right"), "right"), digestOf("wrong"), "other")
	if got := postBatch(t, sv, alice, batch); !strings.Contains(got, "the uploaded file has") {
		t.Errorf("the answer is %s", got)
	}

	question := bundle.AppendQuestion(bundle.AppendQuestion(nil, digestOf("right"), false), digestOf("wrong"), false)
	got := ask(t, sv, alice, http.MethodPost, "missing", bytes.NewReader(question))
	if used, _ := sv.Blobs.Used(); used != int64(len("right")) || !strings.Contains(got, `"missing":"Ag=="`) {
		t.Errorf("the cache has %d bytes, and answers %s; want only the first file", used, got)
	}
}

func TestCutBatchKeepsItsBeginningForItsOperator(t *testing.T) {
	t.Parallel()
	sv := newService(t)
	batch := appendToBatch(appendToBatch(nil, digestOf("whole"), "whole"), digestOf("partial"), "partial")
	if got := postBatch(t, sv, alice, batch[:len(batch)-3]); !strings.Contains(got, "unexpected end of data") {
		t.Errorf("the answer is %s", got)
	}
	if _, isHere := sv.Blobs.For(alice.Name).Has(digestOf("whole")); !isHere {
		t.Error("the file before the cut is missing")
	}

	upload := "uploads/" + hex.EncodeToString(bundle.UploadNumber(nil, digestOf("partial")))
	for have, c := range map[int]caller.Caller{4: alice, 0: root} {
		if got := ask(t, sv, c, http.MethodGet, upload, nil); got != fmt.Sprintf(`{"have":%d}`, have) {
			t.Errorf("%s sees %s; want %d bytes", c.Name, got, have)
		}
	}
}

func TestExpandedBytesCountAgainstTheOperatorsShare(t *testing.T) {
	t.Parallel()
	sv, content := newService(t), strings.Repeat("x", cacheSize)
	blocks := bundle.NewShrinker(strings.NewReader(content), bundle.Far)
	for _, got := range []string{
		postBatch(t, sv, alice, appendToBatch(nil, digestOf(content), content)),
		ask(t, sv, alice, http.MethodPut, "blocks/"+strings.Repeat("0", 32)+"?offset=0", blocks),
	} {
		if !strings.Contains(got, "the overlord dropped the file") {
			t.Errorf("the answer is %s", got)
		}
	}
}
