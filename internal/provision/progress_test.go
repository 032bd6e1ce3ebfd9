package provision

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"dominion/internal/provision/wire"
)

// slowWriter calls after for each write.
type slowWriter struct {
	http.ResponseWriter
	after func(n int)
}

func (w slowWriter) Write(p []byte) (int, error) {
	defer w.after(len(p))
	return w.ResponseWriter.Write(p)
}

func TestProgress(t *testing.T) {
	const mib = 1 << 20
	b := newNodeBench(t)
	want := func(stage, file string, bytes, total int64) Progress {
		t.Helper()
		p := b.Boots()[0]
		if p.Stage != stage || p.File != file || p.Bytes != bytes || p.Total != total {
			t.Errorf("the progress is %+v; want %s, %q, %d, %d", p, stage, file, bytes, total)
		}
		return p
	}
	firmware := func(path, from string) {
		r := httptest.NewRequest(http.MethodGet, path, nil)
		r.RemoteAddr = from + ":1"
		b.CountBootFiles(b.BootHandler()).ServeHTTP(httptest.NewRecorder(), r)
	}
	boot := b.play("")
	firmware("/boot/kernel", home)
	if p := want(StageFirmware, "", 0, 0); p.Detail != "the overlord has no kernel" {
		t.Errorf("without a kernel, the detail is %q", p.Detail)
	}
	b.putFile("boot/kernel", 1000)
	b.putFile("boot/initramfs", 2000)
	b.putFile("vnfs/v/image", 5*mib)
	firmware("/boot/kernel", "192.0.2.99")
	firmware("/boot/kernel", home)
	want(StageKernel, "kernel", 1000, 1000)
	firmware("/boot/initramfs", home)
	want(StageStarting, "initramfs", 2000, 3000)
	b.send(boot, "script", wire.Request{})

	// The node resumes a download after the first MiB, at 1 MiB/s.
	r := httptest.NewRequest(http.MethodGet, wire.Path+"files/vnfs/v/image", nil)
	r.Header = http.Header{"Authorization": {wire.Authorization(macB, boot.Nonce)}, "Range": {"bytes=1048576-"}}
	w, sent := httptest.NewRecorder(), 0
	b.Handler().ServeHTTP(slowWriter{w, func(n int) {
		if sent == 2*mib {
			if p := want(StageDownload, "vnfs/v/image", 3*mib, 3000+2*mib); p.Speed != mib || p.Size != 5*mib {
				t.Errorf("in the middle, the progress is %+v", p)
			}
			b.pass(4 * time.Second)
			if p := b.Boots()[0]; p.Speed != 0 {
				t.Errorf("a stalled download has the speed %d", p.Speed)
			}
		}
		sent += n
		b.pass(time.Duration(n) * time.Second / mib)
	}}, r)
	if p := want(StageRunning, "vnfs/v/image", 5*mib, 3000+4*mib); p.Speed != mib/2 || w.Body.Len() != 4*mib {
		t.Errorf("after %d bytes, the progress is %+v", w.Body.Len(), p)
	}
	b.send(boot, "result", wire.Request{})
	b.pass(shownAfterEnd)
	if p := want(wire.Finished, "vnfs/v/image", 5*mib, 3000+4*mib); p.Elapsed != 8*time.Second {
		t.Errorf("the boot took %s", p.Elapsed)
	}
	if b.pass(time.Second); len(b.Boots()) != 0 {
		t.Errorf("an old boot stays: %+v", b.Boots())
	}
}
