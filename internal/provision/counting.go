package provision

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
)

// CountBootFiles wraps BootHandler, so that kernels and initramfs images appear in the progress of boots.
func (s *Service) CountBootFiles(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		what, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/boot/"), "/")
		if from, err := source(r); err == nil && (what == StageKernel || what == StageInitramfs) {
			var done func()
			w, done = counting(w, r, s.progress.bootFile(from, what))
			defer done()
		}
		next.ServeHTTP(w, r)
	})
}

// countFile returns a writer that adds a node's download to the progress of its boot. The caller calls done.
func (s *Service) countFile(w http.ResponseWriter, r *http.Request, node string, a fileAsk) (_ http.ResponseWriter, done func()) {
	if a.session == "" { // the node has a certificate, so its boot is over
		return w, func() {}
	}
	return counting(w, r, s.progress.download(node, a.from, a.name, a.session != LegacyPath))
}

// counting wraps w, unless x is nil or the answer has no body.
func counting(w http.ResponseWriter, r *http.Request, x *transfer) (_ http.ResponseWriter, done func()) {
	if x == nil || r.Method != http.MethodGet {
		return w, func() {}
	}
	return &countingWriter{ResponseWriter: w, x: x}, x.finish
}

// countingWriter counts the bytes of a file that http.ServeContent sends.
type countingWriter struct {
	http.ResponseWriter
	x       *transfer
	started bool
}

// Unwrap serves http.ResponseController.
func (w *countingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w *countingWriter) WriteHeader(status int) {
	var first, last, size int64
	var err error
	switch status {
	case http.StatusOK:
		size, err = strconv.ParseInt(w.Header().Get("Content-Length"), 10, 64)
		w.started = err == nil
	case http.StatusPartialContent:
		_, err = fmt.Sscanf(w.Header().Get("Content-Range"), "bytes %d-%d/%d", &first, &last, &size)
		w.started = err == nil
	case http.StatusNotFound:
		w.x.missing()
	}
	if w.started {
		w.x.start(first, size)
	}
	w.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (w *countingWriter) Write(b []byte) (int, error) {
	n, err := w.ResponseWriter.Write(b)
	w.count(int64(n))
	return n, err
}

func (w *countingWriter) count(n int64) {
	if w.started {
		w.x.add(n)
	}
}

// countedPiece is the number of bytes between two counts.
const countedPiece = 256 << 10

// ReadFrom implements io.ReaderFrom. It passes the file on in pieces, each under a single LimitedReader, which
// keeps sendfile available.
func (w *countingWriter) ReadFrom(r io.Reader) (total int64, err error) {
	all, ok := r.(*io.LimitedReader)
	if !ok {
		return io.Copy(struct{ io.Writer }{w}, r)
	}
	buffer := make([]byte, 32<<10) // Over TLS, io.Copy would make one for each piece.
	for all.N > 0 {
		piece := min(all.N, countedPiece)
		n, err := io.CopyBuffer(w.ResponseWriter, &io.LimitedReader{R: all.R, N: piece}, buffer)
		all.N, total = all.N-n, total+n
		w.count(n)
		if err != nil || n < piece {
			return total, err
		}
	}
	return total, nil
}
