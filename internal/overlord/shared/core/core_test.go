package core_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/store/metatest"
	"dominion/internal/sys/wallclock"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v; want an error with %q", err, text)
	}
}

// storeless returns a Core that has only a state directory.
func storeless(t *testing.T, name string) *core.Core {
	t.Helper()
	dir, err := pki.OpenDir(filepath.Join(t.TempDir(), name))
	must(t, err)
	t.Cleanup(func() { dir.Close() })
	return core.New(settings.Config{Name: "dc1"}, dir, slog.New(slog.DiscardHandler))
}

// keepLog collects what co logs from now on. Only the test's goroutine may log.
func keepLog(co *core.Core) *bytes.Buffer {
	log := new(bytes.Buffer)
	co.Log = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	return log
}

func TestDoubtAboutTheClockOutlivesARestart(t *testing.T) {
	t.Parallel()
	co := coretest.Open(t)
	if _, sure := co.TrustedTime(); !sure {
		t.Fatal("a fresh overlord doubts its clock")
	}
	co.Clock = wallclock.New(wallclock.Of(time.Now), wallclock.Mark{Seen: time.Now().AddDate(-1, 0, 0)})
	co.MarkClock(t.Context())
	must(t, co.OpenClock(t.Context()))
	if _, sure := co.TrustedTime(); sure {
		t.Error("the clock is trusted again after a restart")
	}
}

func TestLostClockMarkIsReported(t *testing.T) {
	t.Parallel()
	co, faults := coretest.OpenWithFaults(t)
	log := keepLog(co)
	faults.Sweep(t, "OpenClock", func() error { return co.OpenClock(t.Context()) })
	faults.FailAll("MarkClock")
	if co.MarkClock(t.Context()); !strings.Contains(log.String(), faulttest.Text) {
		t.Errorf("the log has %q; want the fault", log)
	}
	damage := func(tx *store.Tx) error { return metatest.Set(t.Context(), tx, "clock", "{") }
	must(t, co.Storage.DB.Update(t.Context(), damage))
	wantError(t, co.OpenClock(t.Context()), "read the saved state of the clock")
}

func TestSocketReplacesAStaleOne(t *testing.T) {
	t.Parallel()
	co := storeless(t, "state")
	coretest.WriteFile(t, co, statedir.Socket, "")
	ln, err := co.ListenSocket()
	must(t, err)
	defer ln.Close()
	if info, err := co.Dir.Root().Stat(statedir.Socket); err != nil || info.Mode() != fs.ModeSocket|0o600 {
		t.Errorf("the socket is %v, %v; want one for its owner alone", info, err)
	}
}

func TestSocketThatCannotOpenSaysWhy(t *testing.T) {
	t.Parallel()
	co := storeless(t, "state")
	coretest.WriteFile(t, co, statedir.Socket+"/file", "")
	_, err := co.ListenSocket()
	wantError(t, err, "remove the old socket")
	_, err = storeless(t, strings.Repeat("x", 120)).ListenSocket()
	wantError(t, err, "listen on the socket")
}

// A sub-overlord that lost track of its parent must not start as the top of a new fleet.
func TestUnreadableParentIsAnError(t *testing.T) {
	t.Parallel()
	for file, want := range map[string]string{"parent": "read parent: ", "parent/file": "is a directory"} {
		co := storeless(t, "state")
		coretest.WriteFile(t, co, file, "{")
		_, err := core.OpenParent(co.Dir, co.Config)
		wantError(t, err, want)
	}
}

func TestTopOverlordShowsNoParent(t *testing.T) {
	t.Parallel()
	if got := storeless(t, "state").Parent.Status(); got != nil {
		t.Errorf("Status() = %v; want nil", got)
	}
}

// requests passes on the ids of the calls that a session receives.
type requests chan uint64

func (r requests) Call(_ *session.Session, id uint64, _ *fleetpb.Call) { r <- id }
func (requests) Cancel(*session.Session, uint64)                       {}
func (requests) Ack(*session.Session, uint64, *fleetpb.Ack)            {}
func (requests) Open(*session.Session, *session.Stream)                {}
func (requests) Closed(*session.Session, error)                        {}

// sessions returns both ends of a session in memory.
func sessions(t *testing.T, co *core.Core, in requests) (ours, theirs *session.Session) {
	t.Helper()
	keys, err := keyring.Load(co.Dir, co.Config, time.Now())
	must(t, err)
	opt := session.TLSOptions{
		Certificate: func() (*tls.Certificate, error) { return keys.Server.Load(), nil },
		Verify:      func(tls.ConnectionState) error { return nil },
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	serve := func(conn *tls.Conn, answer bool) <-chan *session.Session {
		ready := make(chan *session.Session, 1)
		running.Go(func() {
			defer close(ready)
			shaken := conn.Handshake()
			s, err := session.New(conn, &session.Options{
				Handler: in, Answer: answer, Ready: func(s *session.Session) { ready <- s },
			})
			if errors.Join(shaken, err) == nil {
				_ = s.Serve(t.Context()) // It ends with the test.
			}
		})
		return ready
	}
	a, b := net.Pipe()
	server := serve(tls.Server(session.Wrap(a, false), session.ServerTLS(opt)), true)
	client := serve(tls.Client(session.Wrap(b, true), session.ClientTLS(opt)), false)
	if ours, theirs = <-server, <-client; ours == nil || theirs == nil {
		t.Fatal("no session")
	}
	return ours, theirs
}

func TestReplyKeepsInternalErrorsInTheLog(t *testing.T) {
	t.Parallel()
	co, in := storeless(t, "state"), make(requests, 1)
	ours, theirs := sessions(t, co, in)
	for _, tt := range []struct {
		name         string
		out          any
		err          error
		code         call.Code
		says, logged string
	}{
		{"a value", []int{7}, nil, call.OK, "[7]", ""},
		{"a refusal", nil, call.Errorf(call.Denied, "not you"), call.Denied, "not you", ""},
		{"an internal error", nil, os.ErrPermission, call.Internal, "see the overlord's log", "permission denied"},
		{"a value without JSON", context.Background, nil, call.Internal, "", ""},
	} {
		log := keepLog(co)
		var asking sync.WaitGroup
		asking.Go(func() {
			out, err := theirs.Call(t.Context(), session.MethodFacts, []byte("{}"))
			if err != nil {
				out = []byte(err.Error())
			}
			if call.CodeOf(err) != tt.code || !strings.Contains(string(out), tt.says) {
				t.Errorf("%s: the machine gets %q; want %v and %q", tt.name, out, tt.code, tt.says)
			}
		})
		co.Reply(ours, <-in, tt.out, tt.err)
		asking.Wait()
		if got := log.String(); !strings.Contains(got, tt.logged) || tt.logged == "" && got != "" {
			t.Errorf("%s: the log has %q; want %q", tt.name, got, tt.logged)
		}
	}
	log := keepLog(co)
	if co.Reply(ours, 1000, nil, nil); !strings.Contains(log.String(), "cannot send a reply") {
		t.Errorf("after a reply that nobody waits for, the log has %q", log)
	}
}
