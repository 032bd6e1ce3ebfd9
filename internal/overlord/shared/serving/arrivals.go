package serving

import (
	"errors"
	"io"
	"maps"
	"net/http"
	"strings"
	"time"

	"dominion/internal/wire/pace"
)

// WithArrivals wraps h so that a client can pace a large upload; see docs/protocol/flow.md. Such an upload has an
// HTTP/1.1 connection of its own. There TCP's window grows with the link, and unread bytes take no memory of this
// process, so the windows of HTTP/2 stay small for everybody.
//
// h must read the body of an upload on the goroutine that writes the answer.
func WithArrivals(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.TLS != nil && len(r.TLS.PeerCertificates) == 0: // A stranger, such as a health check, uploads nothing.
		case r.ProtoMajor == 2:
			w.Header().Set(pace.OfferHeader, "1")
		case r.ProtoAtLeast(1, 1) && r.Header.Get(pace.OfferHeader) == "1" && strings.HasPrefix(r.URL.Path, PathFiles):
			// Without this header, net/http would wait for more of the body before it sends an early answer, and the
			// client would wait for a report.
			w.Header().Set("Connection", "close")
			r = r.WithContext(r.Context()) // The server keeps its own request and body.
			body := &reportedBody{ReadCloser: r.Body, w: w, began: time.Now()}
			defer body.limitRest()
			r.Body = body
		}
		h.ServeHTTP(w, r)
	})
}

// reportedBody tells the client how much of its body has been read, and when.
type reportedBody struct {
	io.ReadCloser
	w     http.ResponseWriter
	began time.Time
	read  int64

	unsent     string // unsent is the newest report, until it is sent.
	sentAt     time.Time
	isComplete bool
}

// reportPause is the least time between two reports. On a fast link, each would cost more than its bytes.
const reportPause = 2 * time.Millisecond

// Read implements io.Reader.
func (b *reportedBody) Read(p []byte) (int, error) {
	n, err := b.readOrReport(p[:min(len(p), pace.ReportEvery-int(b.read%pace.ReportEvery))])
	b.read += int64(n)

	switch {
	case errors.Is(err, io.EOF):
		b.isComplete = true
		b.w.Header().Del("Connection")
		b.sendReport()
	case n > 0 && b.read%pace.ReportEvery == 0:
		b.unsent = pace.FormatArrival(b.read, time.Since(b.began))
		if time.Since(b.sentAt) >= reportPause {
			b.sendReport()
		}
	}
	return n, err
}

// readOrReport sends the newest report if the read has to wait, because the client may be waiting for that report.
func (b *reportedBody) readOrReport(p []byte) (int, error) {
	sent := make(chan struct{})
	timer := time.AfterFunc(reportPause, func() {
		b.sendReport()
		close(sent)
	})
	n, err := b.ReadCloser.Read(p)
	if !timer.Stop() {
		<-sent
	}
	return n, err
}

func (b *reportedBody) sendReport() {
	if b.unsent == "" {
		return
	}
	header := b.w.Header()
	others := header.Clone() // They belong to the final answer.
	clear(header)
	header.Set(pace.ArrivalHeader, b.unsent)
	b.w.WriteHeader(http.StatusProcessing)
	clear(header)
	maps.Copy(header, others)
	b.unsent, b.sentAt = "", time.Now()
}

// limitRest gives the client a moment to read an early answer. net/http reads on before it closes the connection, and
// a client that gets no reports sends nothing.
func (b *reportedBody) limitRest() {
	if !b.isComplete {
		_ = http.NewResponseController(b.w).SetReadDeadline(time.Now().Add(time.Second)) // HTTP/1 supports it.
	}
}
