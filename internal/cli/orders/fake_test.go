package orders

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apierr"
	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/access"
	"dominion/internal/cli/auditlog"
	"dominion/internal/cli/fleet"
	"dominion/internal/cli/monitor"
	"dominion/internal/modules/command"
	"dominion/internal/modules/metric"
	"dominion/internal/testing/fleettest/pty"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/text/shellword"
	"dominion/internal/trust/pki"
	"dominion/module"
	"dominion/target"
)

// fakeOverlord answers a few questions of the API, for what a real overlord
// does not do when a test wants it: methods of its own, and broken connections.
type fakeOverlord struct {
	apipbconnect.UnimplementedFleetServiceHandler
	apipbconnect.UnimplementedHistoryServiceHandler
	state   string
	methods []module.Method // of the module "fake"
	known   []string
	// What Resolve answers; nil: what of known the target names.
	resolve  func(*apipb.ResolveRequest) (*apipb.ResolveResponse, error)
	delegate bool // Status says that it is the default
	job      *apipb.Job
	// What comes after the order was sent, and when the job is watched.
	events func(req *apipb.CallRequest, send func(*apipb.CallEvent) error) error
	watch  func(seen uint64, send func(*apipb.CallEvent) error) error
	cancel func(job string) error

	mu     sync.Mutex
	orders []*apipb.CallRequest
}

// cut breaks the connection of the stream that is being answered.
func cut() { panic(http.ErrAbortHandler) }

func (f *fakeOverlord) Status(context.Context, *apipb.StatusRequest) (*apipb.StatusResponse, error) {
	return &apipb.StatusResponse{Name: "fake", Delegate: f.delegate, Level: 5}, nil
}

func (f *fakeOverlord) Jobs(context.Context, *apipb.JobsRequest) (*apipb.JobsResponse, error) {
	return &apipb.JobsResponse{Jobs: []*apipb.Job{f.job}}, nil
}

func (f *fakeOverlord) Modules(context.Context, *apipb.ModulesRequest) (*apipb.ModulesResponse, error) {
	table, err := module.NewTable([]module.Module{{Name: "fake", Doc: "For tests.", Methods: f.methods}, command.Module, metric.Module})
	if err != nil {
		return nil, err
	}
	b, err := module.EncodeSchemas(table.Schemas())
	return &apipb.ModulesResponse{Modules: b}, err
}

func (f *fakeOverlord) Resolve(_ context.Context, r *apipb.ResolveRequest) (*apipb.ResolveResponse, error) {
	if f.resolve != nil {
		m, err := f.resolve(r)
		if err != nil {
			return nil, err
		}
		return m, nil
	}
	e, err := target.Parse(r.GetTarget())
	if err != nil {
		return nil, err
	}
	res, err := e.Resolve(target.Env{Known: f.known})
	return &apipb.ResolveResponse{Names: target.Fold(res.Names), Unknown: target.Fold(res.Unknown)}, err
}

func (f *fakeOverlord) Call(_ context.Context, r *apipb.CallRequest, s *connect.ServerStream[apipb.CallEvent]) error {
	f.mu.Lock()
	f.orders = append(f.orders, r)
	f.mu.Unlock()
	return f.events(r, s.Send)
}

func (f *fakeOverlord) Watch(_ context.Context, r *apipb.WatchRequest, s *connect.ServerStream[apipb.CallEvent]) error {
	return f.watch(r.GetSeen(), s.Send)
}

func (f *fakeOverlord) Cancel(_ context.Context, r *apipb.CancelRequest) (*apipb.CancelResponse, error) {
	return &apipb.CancelResponse{}, f.cancel(r.GetJob())
}

func (*fakeOverlord) LateResults(
	context.Context, *apipb.LateResultsRequest, *connect.ServerStream[apipb.ResultGroup],
) error {
	return nil
}

// start serves f on a socket in a state directory.
func (f *fakeOverlord) start(t *testing.T) {
	t.Helper()
	f.state = t.TempDir()
	root, err := pki.NewRoot(time.Now().AddDate(-1, 0, 0))
	if err != nil {
		t.Fatal(err)
	}
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	cert, err := root.Sign(pki.Template{Identity: pki.Identity{Role: pki.Operator, Name: "root"}, PublicKey: key.Public()}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	pem, err := pki.MarshalKey(key)
	if err != nil {
		t.Fatal(err)
	}
	for name, b := range map[string][]byte{"operator.key": pem, "operator.crt": pki.MarshalCerts(cert)} {
		if err := os.WriteFile(filepath.Join(f.state, name), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	ln, err := net.Listen("unix", filepath.Join(f.state, client.Socket))
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle(apipbconnect.NewFleetServiceHandler(f, connect.WithInterceptors(&apierr.Interceptor{})))
	mux.Handle(apipbconnect.NewHistoryServiceHandler(f))
	withLevel := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(apipb.LevelHeader, "5")
		mux.ServeHTTP(w, r)
	})
	srv := &http.Server{Handler: withLevel, ReadHeaderTimeout: time.Minute, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = srv.Serve(ln) // ErrServerClosed
	}()
	t.Cleanup(func() {
		_ = srv.Close()
		<-done
	})
}

// The events of a job.
func takenOver() *apipb.CallEvent {
	return &apipb.CallEvent{Event: &apipb.CallEvent_Accepted{Accepted: &apipb.Accepted{}}}
}

func answeredBy(name string) *apipb.CallEvent {
	return &apipb.CallEvent{Event: &apipb.CallEvent_Results{Results: &apipb.ResultGroup{Names: name, Status: uint32(call.Answered), Output: []byte(`{"ok":true}`), Count: 1}}}
}

func closedWith(answered uint64) *apipb.CallEvent {
	return &apipb.CallEvent{Event: &apipb.CallEvent_Closed{Closed: &apipb.Closed{Counts: &apipb.Counts{Targeted: answered, Answered: answered}}}}
}

func wrote(name, text string) *apipb.CallEvent {
	return &apipb.CallEvent{Event: &apipb.CallEvent_Output{Output: &apipb.Output{Machine: name, Stream: "stdout", Data: []byte(text)}}}
}

// at runs a command line against f; what it writes goes to files.
func (f *fakeOverlord) at(t *testing.T, change func(*cli.App), args ...string) (code int, out, errs string) {
	t.Helper()
	files := make([]*os.File, 3)
	for i, name := range []string{"in", "out", "err"} {
		var err error
		if files[i], err = os.Create(filepath.Join(t.TempDir(), name)); err != nil {
			t.Fatal(err)
		}
		defer files[i].Close()
	}
	a := cli.NewApp(newProgram(), files[0], files[1], files[2], func(string) string { return "" })
	if change != nil {
		change(a)
	}
	code = a.Main(t.Context(), append([]string{"--state", f.state}, args...))
	text := make([]string, 3)
	for i, file := range files {
		b, err := os.ReadFile(file.Name())
		if err != nil {
			t.Fatal(err)
		}
		text[i] = string(b)
	}
	return code, text[1], text[2]
}

type wipeIn struct {
	Path   string `json:"path" doc:"What to wipe." required:"true"`
	DryRun bool   `json:"dry_run" doc:"Only say what would be wiped."`
}

type wipeOut struct {
	Wiped bool `json:"wiped" doc:"Whether it was."`
}

func wipe(context.Context, *module.Env, wipeIn) (wipeOut, error) { return wipeOut{}, nil }

type nothing struct{}

func look(context.Context, *module.Env, nothing) (wipeOut, error) { return wipeOut{}, nil }

func newFake(t *testing.T, known ...string) *fakeOverlord {
	f := &fakeOverlord{known: known, methods: []module.Method{
		module.Func("wipe", "Destroys.", module.Destroy, wipe, module.MethodOptions{}),
		module.Func("erase", "Destroys without a word.", module.Destroy, look, module.MethodOptions{}),
		module.Func("look", "Looks.", module.Read, look, module.MethodOptions{}),
	}}
	f.events = func(_ *apipb.CallRequest, send func(*apipb.CallEvent) error) error {
		err := send(takenOver())
		for _, n := range f.known {
			err = errors.Join(err, send(answeredBy(n)))
		}
		return errors.Join(err, send(closedWith(uint64(len(f.known)))))
	}
	f.start(t)
	return f
}

// Where a method can say what it would do, a dry run lets it; what destroys
// must be confirmed otherwise, be it on a single machine.
func TestDryRun(t *testing.T) {
	f := newFake(t, "web1", "web2")
	if code, out, errs := f.at(t, nil, "call", "web*", "fake.wipe", "/srv", "--dry-run"); code != cli.ExitOK {
		t.Fatalf("exit code %d: %s%s", code, out, errs)
	}
	r := f.orders[0]
	o, err := call.ParseOrder(r.GetOrder())
	if err != nil {
		t.Fatal(err)
	}
	if string(r.GetArgs()) != `{"dry_run":true,"path":"/srv"}` || o.Confirmed != 2 {
		t.Errorf("sent %s, %d confirmed; want dry_run set, 2", r.GetArgs(), o.Confirmed)
	}
	for _, tt := range []struct {
		name  string
		args  []string
		code  int
		words string
		sent  int
	}{
		{"a destroy on one machine", []string{"*1", "fake.erase"}, cli.ExitUsage, "fake.erase is destructive and " +
			"needs confirmation; to run it on 1 machine, add --max-machines 1; nothing was sent", 0},
		{"without a field for it", []string{"*1", "fake.erase", "--dry-run"}, cli.ExitOK, "would call fake.erase (destroy) on 1 machine: web1\nit needs confirmation: --max-machines 1\n", 0},
		{"confirmed", []string{"web*", "fake.wipe", "/srv", "--yes-count", "2"}, cli.ExitOK, "ok: true", 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			before := len(f.orders)
			code, out, errs := f.at(t, nil, append([]string{"call"}, tt.args...)...)
			if code != tt.code || !strings.Contains(out+errs, tt.words) || len(f.orders)-before != tt.sent {
				t.Errorf("exit code %d, %d orders, said %q; want %d, %d, %q", code, len(f.orders)-before, out+errs, tt.code, tt.sent, tt.words)
			}
		})
	}
}

// What a command says and does when the connection breaks.
func TestBrokenConnection(t *testing.T) {
	const note = "dominion call: connection to the overlord lost; the job continues; trying again …\n"
	taken := func(_ *apipb.CallRequest, send func(*apipb.CallEvent) error) error {
		_ = errors.Join(send(takenOver()), send(answeredBy("web1")))
		cut()
		return nil
	}
	rest := func(seen uint64, send func(*apipb.CallEvent) error) error {
		err := send(takenOver())
		for _, n := range []string{"web1", "web2"}[seen:] {
			err = errors.Join(err, send(answeredBy(n)))
		}
		return errors.Join(err, send(closedWith(2)))
	}
	gone := func(uint64, func(*apipb.CallEvent) error) error { cut(); return nil }
	for _, tt := range []struct {
		name   string
		events func(*apipb.CallRequest, func(*apipb.CallEvent) error) error
		watch  func(uint64, func(*apipb.CallEvent) error) error
		args   []string
		code   int
		out    string
		says   []string
	}{
		{"it carries on", taken, rest, []string{"call", "web*", "fake.look"}, cli.ExitOK, "web[1,2] (2): ok: true\n", []string{note}},
		{
			"jsonl has each machine once", taken, rest,
			[]string{"call", "web*", "fake.look", "-o", "jsonl"},
			cli.ExitOK,
			`{"machine":"web1","status":"answered","reason":"","result":{"ok":true}}` + "\n" + `{"machine":"web2","status":"answered","reason":"","result":{"ok":true}}` + "\n",
			[]string{note},
		},
		{
			"it gives up", taken, gone,
			[]string{"call", "web*", "fake.look"},
			cli.ExitFailed, "web1: ok: true\n",
			[]string{
				note, "lost track of the job after 1 of 2 machines; it may still be running: gave up after 300ms",
				"follow the job with: dominion job watch ",
			},
		},
		{
			"before the order was taken", func(*apipb.CallRequest, func(*apipb.CallEvent) error) error { cut(); return nil }, rest,
			[]string{"call", "web*", "fake.look"},
			cli.ExitOK, "web[1,2] (2): ok: true\n",
			[]string{"lost before it accepted the order; trying again …\n"},
		},
		{
			"only the id is wanted", func(*apipb.CallRequest, func(*apipb.CallEvent) error) error { cut(); return nil }, rest,
			[]string{"call", "web*", "fake.look", "--async"},
			cli.ExitOK, "ID\n",
			[]string{"trying again"},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFake(t, "web1", "web2")
			f.events, f.watch = tt.events, tt.watch
			code, out, errs := f.at(t, func(a *cli.App) {
				if tt.code != cli.ExitOK {
					a.Reconnect = 300 * time.Millisecond
				}
			}, tt.args...)
			if o, err := call.ParseOrder(f.orders[0].GetOrder()); err == nil {
				out = strings.ReplaceAll(out, o.Job.String(), "ID")
			}
			if code != tt.code || out != tt.out {
				t.Errorf("exit code %d, output %q; want %d, %q\n%s", code, out, tt.code, tt.out, errs)
			}
			for _, w := range tt.says {
				if strings.Count(errs, f.addState(w)) != 1 {
					t.Errorf("it says %q; want once %q", errs, w)
				}
			}
			if n := strings.Count(errs, "trying again"); n != 1 {
				t.Errorf("%d notes; want one:\n%s", n, errs)
			}
		})
	}
}

// On a terminal the line of progress stays while the overlord is away.
func TestProgressWhileAway(t *testing.T) {
	f := newFake(t, "web1", "web2")
	f.events = func(_ *apipb.CallRequest, send func(*apipb.CallEvent) error) error {
		_ = errors.Join(send(takenOver()), send(answeredBy("web1")))
		cut()
		return nil
	}
	f.watch = func(_ uint64, send func(*apipb.CallEvent) error) error {
		return errors.Join(send(takenOver()), send(answeredBy("web2")), send(closedWith(2)))
	}
	code, shown := f.typed(t, "", "call", "web*", "fake.look")
	if want := "trying again …\r\n\r\x1b[K1/2: 1 ok, 1 pending: web2"; code != cli.ExitOK || !strings.Contains(shown, want) {
		t.Errorf("exit code %d, the terminal shows %q; want %q", code, shown, want)
	}
}

// Live output is not taken up again: what is shown says so, and the rest comes with the result.
func TestBrokenOutput(t *testing.T) {
	for _, tt := range []struct {
		name string
		args []string
		code int
		says string
	}{
		{"live", []string{"run", "web1", "--fold=false", "--", "x"}, cli.ExitOK, "output may be missing; trying " +
			"again …"},
		{"raw", []string{"run", "web1", "--raw", "--", "x"}, cli.ExitOK, "the rest of the output follows"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFake(t, "web1")
			f.events = func(_ *apipb.CallRequest, send func(*apipb.CallEvent) error) error {
				_ = errors.Join(send(takenOver()), send(wrote("web1", "one\n")))
				cut()
				return nil
			}
			f.watch = func(_ uint64, send func(*apipb.CallEvent) error) error {
				return errors.Join(send(takenOver()), send(answeredBy("web1")), send(closedWith(1)))
			}
			code, out, errs := f.at(t, nil, tt.args...)
			if code != tt.code || !strings.Contains(out, "one\n") || !strings.Contains(errs, tt.says) {
				t.Errorf("exit code %d, output %q, said %q; want %d, one, %q", code, out, errs, tt.code, tt.says)
			}
		})
	}
}

// typed runs a command line on a terminal of its own, and types text when the
// question is there; what was shown comes back.
func (f *fakeOverlord) typed(t *testing.T, text string, args ...string) (code int, shown string) {
	t.Helper()
	term := pty.Open(t)
	a := cli.NewApp(newProgram(), term.TTY, term.TTY, term.TTY, func(string) string { return "" })
	ended := make(chan int, 1)
	go func() { ended <- a.Main(t.Context(), append([]string{"--state", f.state}, args...)) }()
	wait.Until(t, "the question is shown", func() bool { return len(ended) > 0 || strings.Contains(term.Screen(), "to continue: ") })
	term.Type(text)
	code = <-ended
	return code, term.Close()
}

// On a terminal the number of machines must be typed.
func TestConfirm(t *testing.T) {
	var known []string
	for i := range 3 {
		known = append(known, fmt.Sprintf("web%d", i+1))
	}
	f := newFake(t, known...)
	for _, tt := range []struct {
		name, typed string
		code        int
		shows       string
	}{
		{"the number", "3\n", cli.ExitOK, "\x1b[1mweb[1,2,3] (3):\x1b[0m ok: true"},
		{"another number", "30\n", cli.ExitFailed, "not confirmed; nothing was sent"},
		{"yes", "yes\n", cli.ExitFailed, "not confirmed; nothing was sent"},
		{"nothing", "\n", cli.ExitFailed, "not confirmed; nothing was sent"},
		{"the end", "\x04", cli.ExitFailed, "not confirmed; nothing was sent"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			before := len(f.orders)
			code, shown := f.typed(t, tt.typed, "call", "web*", "fake.erase")
			if code != tt.code || !strings.Contains(shown, tt.shows) || !strings.Contains(shown, "Destroys without a word\r\ndominion call: fake.erase (destroy) on 3 machines: web[1") {
				t.Errorf("exit code %d, shown %q; want %d, %q", code, shown, tt.code, tt.shows)
			}
			if sent := len(f.orders) - before; sent != map[bool]int{true: 1}[tt.code == cli.ExitOK] {
				t.Errorf("%d orders were sent", sent)
			}
		})
	}
}

// addState returns an expected message whose suggestion reaches this overlord.
func (f *fakeOverlord) addState(text string) string {
	return strings.ReplaceAll(text, ": dominion ", ": dominion --state "+shellword.Quote(f.state)+" ")
}

// Who leaves a watch while its order is on its way leaves no machine at work: the
// overlord may have the order then, or take it a moment later.
func TestInterruptedWatch(t *testing.T) {
	f := newFake(t, "web1")
	ended := make(chan struct{})
	f.events = func(*apipb.CallRequest, func(*apipb.CallEvent) error) error {
		err := syscall.Kill(os.Getpid(), syscall.SIGINT)
		<-ended
		return err
	}
	tries := 0
	f.cancel = func(job string) error {
		if tries++; tries < 3 {
			return call.Errorf(call.NotFound, "no job %s is running", job)
		}
		close(ended)
		return nil
	}
	if code, _, errs := f.at(t, nil, "watch", "web1", "load"); code != cli.ExitInterrupted || errs != "dominion watch: interrupted\n" || tries != 3 {
		t.Errorf("%d, %q, cancelled %d times", code, errs, tries)
	}
}

func TestAwaitedMachinesAreReadable(t *testing.T) {
	f := newFake(t, strings.Fields("b1 b2 b3 b4 b5 b6 b7 b8")...)
	if _, shown := f.typed(t, "", "call", "b*", "fake.look"); !strings.Contains(shown, "8 pending: b[1-8]") {
		t.Errorf("the terminal shows %q", shown)
	}
}

// newProgram returns the orders, and the other commands that these tests type.
func newProgram() *cli.Program {
	return &cli.Program{Parts: []cli.Part{
		Part(), fleet.Part(), access.Part(), auditlog.Part(), monitor.Part(),
	}}
}
