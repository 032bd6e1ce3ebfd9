package session

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/api/fleetpb"
)

const (
	longRTT  = 50 * time.Millisecond
	wideLink = 10_000 // Mbit/s
)

var noise = sync.OnceValue(func() []byte {
	b := make([]byte, 12<<20)
	rand.Read(b)
	return b
})

func makeLog(size int) []byte {
	var b bytes.Buffer
	r := mathrand.New(mathrand.NewPCG(1, 1))
	for i := 0; b.Len() < size; i++ {
		fmt.Fprintf(&b, "2026-03-01T10:%02d:%02d web1 nginx[812]: 10.0.0.%d \"GET /api/items/%d HTTP/1.1\" 200 curl\n",
			i/6000%60, i/100%60, r.IntN(50), r.IntN(1000))
	}
	return b.Bytes()
}

// begin opens a stream and writes data to it in the background. It returns both ends.
func (d *distantFleet) begin(t *testing.T, from *Session, name string, data []byte) (out, in *Stream) {
	t.Helper()
	out = must(from.Open(t.Context(), 1, name))(t)
	go func() { _, _ = out.Write(data) }()
	return out, receive(t, d.streams, "stream")
}

// transfer returns how long a stream takes for data, and leaves it open.
func (d *distantFleet) transfer(t *testing.T, from *Session, name string, data []byte) time.Duration {
	t.Helper()
	began := time.Now()
	_, in := d.begin(t, from, name, data)
	got := make([]byte, len(data))
	if _, err := io.ReadFull(in, got); err != nil || !bytes.Equal(got, data) {
		t.Fatalf("the bytes did not arrive unchanged: %v", err)
	}
	return time.Since(began)
}

func heldBytes(s *Session) int {
	free, _ := s.pool.Free()
	return DefaultPool - free
}

func TestWindowGrowsWithTheLinkAndServesTheNextStream(t *testing.T) {
	overLink(t, longRTT, wideLink, Options{}, func(t *testing.T, d *distantFleet) {
		for from, to := range map[*Session]*Session{d.minion: d.overlord, d.overlord: d.minion} {
			var trips [2]int
			for i := range trips {
				must(0, to.Start(1, streamWaiter{newWaiter()}, nil))(t)
				time.Sleep(time.Minute)
				trips[i] = int(d.transfer(t, from, "stdout", noise()) / longRTT)
				must(0, from.Reply(1, &fleetpb.Result{}))(t)
				time.Sleep(time.Minute)
			}
			if trips[0] > 9 || trips[1] > 3 {
				t.Errorf("12 MiB took %d round trips and then %d; want at most 9 and 3", trips[0], trips[1])
			}
		}
	})
}

func TestCallsDoNotQueueBehindStreams(t *testing.T) {
	const rtt = 100 * time.Millisecond
	for _, c := range []struct {
		up, down int
		megabits float64
	}{
		{1, 0, 8},
		{0, 1, 8},
		{8, 0, 8},
		// Reports of arrival wait behind the data of the other direction. The rate then is about 7.5, and varies with
		// the order in which the goroutines run.
		{3, 3, 5},
	} {
		overLink(t, rtt, 10, Options{}, func(t *testing.T, d *distantFleet) {
			for from, n := range map[*Session]int{d.minion: c.up, d.overlord: c.down} {
				for range n {
					_, in := d.begin(t, from, BlobStream, noise())
					go func() { _, _ = io.Copy(io.Discard, in) }()
				}
			}

			began, before := time.Now(), max(d.up.carried(), d.down.carried())
			longest := slices.Max(timePings(t, d.overlord, 3*time.Second))
			megabits := float64(max(d.up.carried(), d.down.carried())-before) * 8e-6 / time.Since(began).Seconds()
			queues := time.Duration(min(c.up, 1) + min(c.down, 1)) // Each busy direction has one.
			limit := rtt + queues*300*time.Millisecond
			if longest > limit || megabits < c.megabits {
				t.Errorf("%+v: a ping took %s beside %.1f Mbit/s; want at most %s", c, longest, megabits, limit)
			}
		})
	}
}

func TestCallsDoNotQueueBehindDataThatIsSlowToExpand(t *testing.T) {
	const rtt, perByte = 100 * time.Millisecond, 100 * time.Nanosecond // The receiver expands 10 MB a second.
	stats := new(Stats)
	overLink(t, rtt, 10, Options{Stats: stats}, func(t *testing.T, d *distantFleet) {
		d.transfer(t, d.minion, "stdout", noise()[:1<<20]) // The link shows what it is.
		before := stats.StreamBytes.Load()
		seen := before
		d.up.setWork(func() time.Duration {
			expanded := stats.StreamBytes.Load() - seen
			seen += expanded
			return time.Duration(expanded) * perByte
		})

		zeros := make([]byte, 32<<20)
		for range 7 {
			_, in := d.begin(t, d.minion, BlobStream, zeros)
			go func() { _, _ = io.Copy(io.Discard, in) }()
		}
		timePings(t, d.overlord, 4*time.Second) // The sender notices that the receiver is the limit.
		quickest := slices.Min(timePings(t, d.overlord, 2*time.Second))
		if moved := stats.StreamBytes.Load() - before; quickest > rtt+300*time.Millisecond || moved < 45e6 {
			t.Errorf("no ping took under %s, beside %d MB; want 400ms beside 45 MB", quickest, moved/1e6)
		}
	})
}

// The limit that zeros have raised must not let the rest of the file fill the link.
func TestCallsPassAFileWhoseZerosEnd(t *testing.T) {
	const rtt = 100 * time.Millisecond
	overLink(t, rtt, 10, Options{}, func(t *testing.T, d *distantFleet) {
		d.transfer(t, d.minion, "stdout", noise()[:1<<20]) // The link shows what it is.
		_, in := d.begin(t, d.minion, BlobStream, append(make([]byte, 24<<20), noise()...))
		go func() { _, _ = io.Copy(io.Discard, in) }()
		if longest := slices.Max(timePings(t, d.overlord, 4*time.Second)); longest > rtt+700*time.Millisecond {
			t.Errorf("a ping took %s; want at most 800ms", longest)
		}
	})
}

func TestLongWindowsLeaveHalfOfThePool(t *testing.T) {
	const size = 8 << 20
	pool := NewPool(size)
	overLink(t, longRTT, wideLink, Options{Credit: pool}, func(t *testing.T, d *distantFleet) {
		for range 3 {
			d.transfer(t, d.minion, "stdout", noise()[:3<<20])
		}
		if free, _ := pool.Free(); free < size/2-2*MaxWindow || free > size*3/4 {
			t.Errorf("%d of %d bytes are free; want about half", free, size)
		}
	})
}

func TestWindowShrinksWhenTheSenderIsQuiet(t *testing.T) {
	overLink(t, longRTT, wideLink, Options{}, func(t *testing.T, d *distantFleet) {
		out, in := d.begin(t, d.minion, "stdout", noise()[:3<<20])
		must(io.CopyN(io.Discard, in, 3<<20))(t)
		busy := heldBytes(d.overlord)
		time.Sleep(3 * quietAfter)
		if quiet := heldBytes(d.overlord); busy < MaxLongWindow/2 || quiet > MaxWindow+busy/8 {
			t.Errorf("the window went from %d to %d bytes", busy, quiet)
		}

		go func() { _, _ = out.Write(noise()[:3<<20]) }()
		must(io.CopyN(io.Discard, in, 3<<20))(t)
		_ = in.Close()
		if held := heldBytes(d.overlord); held != 0 {
			t.Errorf("%d bytes are held after the end", held)
		}
	})
}

func TestWindowShrinksWhenTheReaderIsSlow(t *testing.T) {
	overLink(t, longRTT, wideLink, Options{}, func(t *testing.T, d *distantFleet) {
		_, in := d.begin(t, d.minion, "events", make([]byte, 20<<20))
		must(io.CopyN(io.Discard, in, 3<<20))(t)
		fast := heldBytes(d.overlord)
		for range 300 {
			time.Sleep(longRTT)
			must(io.CopyN(io.Discard, in, MinWindow))(t)
		}
		if slow := heldBytes(d.overlord); fast < MaxLongWindow/2 || slow > MaxWindow {
			t.Errorf("the window went from %d to %d bytes", fast, slow)
		}
	})
}

func TestNearLinkKeepsTheSmallWindow(t *testing.T) {
	overLink(t, time.Millisecond/5, wideLink, Options{}, func(t *testing.T, d *distantFleet) {
		d.transfer(t, d.minion, "stdout", noise()[:6<<20])
		if held := heldBytes(d.overlord); held > MaxWindow {
			t.Errorf("the window has %d bytes", held)
		}
	})
}

func TestOnlySlowLinksAndSomeStreamsAreCompressed(t *testing.T) {
	text := makeLog(1 << 20)
	for _, c := range []struct {
		rtt          time.Duration
		megabits     float64
		name         string
		isCompressed bool
	}{
		{100 * time.Millisecond, 10, BlobStream, true},
		{0, 10, "stdout", true},
		{time.Millisecond, 100, "stdout", false},
		{100 * time.Millisecond, 10, "events", false},
		{100 * time.Millisecond, 10, "order", false},
	} {
		overLink(t, c.rtt, c.megabits, Options{}, func(t *testing.T, d *distantFleet) {
			d.transfer(t, d.minion, "stdout", noise()[:1<<20]) // The link shows what it is.
			before := d.up.carried()
			d.transfer(t, d.minion, c.name, text)
			percent := (d.up.carried() - before) * 100 / len(text)
			if c.isCompressed && percent > 20 || !c.isCompressed && percent < 100 {
				t.Errorf("%+v: a log took %d %% of its size", c, percent)
			}
		})
	}
}

type streamWaiter struct{ *waiter }

func (streamWaiter) ExpectsStreams() bool { return true }

// answerWithStreams answers a call with 20 KiB on each stream that its arguments name.
func answerWithStreams(s *Session, id uint64, c *fleetpb.Call) {
	go func() {
		for name := range strings.FieldsSeq(string(c.Args)) {
			if st, err := s.Open(context.Background(), id, name); err == nil {
				_, _ = st.Write(make([]byte, 20<<10))
				_ = st.Close()
			}
		}
		_ = s.Reply(id, &fleetpb.Result{})
	}()
}

func TestExpectedStreamsWaitForNoCredit(t *testing.T) {
	opt := Options{Handler: &handler{call: answerWithStreams}}
	overLink(t, longRTT, wideLink, opt, func(t *testing.T, d *distantFleet) {
		began := time.Now()
		pulled := must(d.minion.Pull(t.Context(), MethodBlob, []byte(BlobStream), BlobStream))(t)
		if n := must(io.Copy(io.Discard, pulled))(t); n != 20<<10 || time.Since(began)/longRTT != 1 {
			t.Errorf("a pull of %d bytes took %s; want one round trip", n, time.Since(began))
		}

		for _, names := range []string{"stdout stderr", "stderr stdout", "output events", ""} {
			began, w := time.Now(), streamWaiter{newWaiter()}
			must(0, d.overlord.Start(1, w, encode(&fleetpb.Call{Args: []byte(names)})))(t)
			receive(t, w.body, "RESULT")
			if time.Since(began)/longRTT != 1 {
				t.Errorf("a call with the streams %q took %s; want one round trip", names, time.Since(began))
			}
			for range strings.Fields(names) {
				must(io.Copy(io.Discard, receive(t, d.streams, "stream")))(t)
			}
		}
		if held := heldBytes(d.overlord) + heldBytes(d.minion); held != 0 {
			t.Errorf("%d bytes are held after the calls", held)
		}
	})
}

func TestAdvancesTakeAQuarterOfThePoolAndReturn(t *testing.T) {
	const size = 4 << 20
	pool := NewPool(size)
	overLink(t, longRTT, wideLink, Options{Credit: pool}, func(t *testing.T, d *distantFleet) {
		var last streamWaiter
		for id := range uint64(50) {
			last = streamWaiter{newWaiter()}
			must(0, d.overlord.Start(id+1, last, nil))(t)
		}
		before, _ := pool.Free()
		if err := d.overlord.Start(1, last, nil); err == nil || before < size*3/4 || before == size {
			t.Errorf("%d of %d bytes are free; a repeated id gives %v", before, size, err)
		}

		// The first output of a call that was forgotten still arrives.
		time.Sleep(longRTT)
		d.overlord.Forget(1)
		out, in := d.begin(t, d.minion, "stdout", []byte("late"))
		must(io.CopyN(io.Discard, in, 4))(t)
		_, _ = out.Close(), in.Close()

		d.stop()
		receive(t, d.overErr, "end of Serve")
		if free, _ := pool.Free(); free != size {
			t.Errorf("%d of %d bytes are free after the session", free, size)
		}
	})
}

func TestPacedProtocolErrors(t *testing.T) {
	open := frame(TypeOpen, 1, encode(&fleetpb.Open{CallId: 1, Name: "stdout"}))
	giveBack := frame(TypeReturn, 1, encode(&fleetpb.Credit{Bytes: 1}))
	packed := frame(TypePacked, 1, packZeros(MaxData))
	for name, c := range map[string]struct {
		frames [][]byte
		want   string
	}{
		"PACKED beyond a frame":    {[][]byte{open, frame(TypePacked, 1, packZeros(MaxData+1))}, "PACKED for stream 1"},
		"PACKED beyond the credit": {[][]byte{open, packed, packed}, "has 0 bytes of credit"},
		"PACKED that is no zstd":   {[][]byte{open, frame(TypePacked, 1, []byte("text"))}, "PACKED for stream 1"},
		"PACKED without a stream":  {[][]byte{packed}, "never opened"},
		"RETURN of the last bytes": {[][]byte{open, giveBack}, "RETURN frame of 1"},
		"ARRIVAL without data":     {[][]byte{frame(TypeArrival, 0, encode(&fleetpb.Arrival{Offset: 1}))}, "not sent"},
		"MARK that is no protobuf": {[][]byte{frame(TypeMark, 0, []byte{0xff})}, "MARK"},
	} {
		t.Run(name, func(t *testing.T) {
			h, _ := accepting(1)
			_, conn, errs := alien(t, &Options{Handler: h, Limits: Limits{Linger: time.Millisecond}})
			must(conn.Write(append(pacedHello(), bytes.Join(c.frames, nil)...)))(t)
			err := receive(t, errs, "end of Serve")
			if !errors.Is(err, ErrProtocol) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("Serve = %v; want a breach with %q", err, c.want)
			}
		})
	}
}

func TestStreamCannotGiveItselfCredit(t *testing.T) {
	overLink(t, longRTT, wideLink, Options{}, func(t *testing.T, d *distantFleet) {
		must(0, d.overlord.Start(1, newWaiter(), nil))(t)
		time.Sleep(longRTT)
		d.minion.mu.Lock()
		d.minion.inbound[1], d.minion.inbound[2] = MinWindow, MaxLongWindow
		d.minion.mu.Unlock()

		for _, id := range []uint64{1, 2} { // One call has no advance, and the other was never made.
			out := must(d.minion.Open(t.Context(), id, BlobStream))(t)
			receive(t, out.done, "refusal")
		}
		if held := heldBytes(d.overlord); held != 0 || len(d.streams) != 0 {
			t.Errorf("%d streams were accepted, and %d bytes are held", len(d.streams), held)
		}
	})
}
