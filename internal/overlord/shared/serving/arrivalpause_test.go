package serving

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/wire/pace"
)

// reportRecorder passes on the offset of each report.
type reportRecorder struct {
	http.ResponseWriter
	offsets chan int64
}

func (r reportRecorder) WriteHeader(int) {
	offset, _, _ := pace.ParseArrival(r.Header().Get(pace.ArrivalHeader))
	r.offsets <- offset
}

func TestBurstGetsItsFirstAndLastReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pieces = 10
		body, client := io.Pipe()
		defer client.Close()
		w := reportRecorder{httptest.NewRecorder(), make(chan int64, pieces)}
		go func() { _, _ = io.Copy(io.Discard, &reportedBody{ReadCloser: body, w: w, began: time.Now()}) }()

		_, _ = client.Write(make([]byte, pieces*pace.ReportEvery))
		if first, next := <-w.offsets, <-w.offsets; first != pace.ReportEvery || next != pieces*pace.ReportEvery {
			t.Errorf("the reports are for %d and %d bytes", first, next)
		}
	})
}
