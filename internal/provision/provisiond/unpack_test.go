package provisiond

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestStreamChecksDigest(t *testing.T) {
	w := newWorld(t)
	w.files = func(rw http.ResponseWriter, r *http.Request) {
		rw.Header().Set("Digest", digestOf([]byte("right")))
		rw.Header().Set("Content-Length", "5")
		io.WriteString(rw, "wrong")
	}
	w.script = sends("vnfs-unpack vnfs/deb $DIR")
	if o := w.provisiond("-", "init"); o.exit != 1 || !strings.Contains(o.errors, "the file's digest does not match") {
		t.Errorf("%+v", o)
	}
}
