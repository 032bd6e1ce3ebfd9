package console

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"html"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"mvdan.cc/sh/v3/shell"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/wait"
	"dominion/rollout"
)

func TestMain(m *testing.M) {
	fleettest.Play()

	config, err := os.MkdirTemp("", "config") // The developer's logins and known machines stay unread.
	if err == nil {
		err = os.Setenv("XDG_CONFIG_HOME", config)
	}
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(config)
	m.Run()
}

// visitor is the operator's browser, without its scripts.
type visitor struct {
	*Console
	t      *testing.T
	client *http.Client
	site   string
}

// startConsole runs a console until the test ends, and enters it.
func startConsole(t *testing.T, opt Options) *visitor {
	t.Helper()
	opt.Program, opt.Checkpoints = "dominion", t.TempDir()+"/checkpoints"
	c, err := Listen(opt)
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := c.Run(t.Context()); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(wg.Wait)
	v := newVisitor(t, c)
	if status, _ := v.get(strings.TrimPrefix(c.NewLink(), v.site)); status != http.StatusOK {
		t.Fatalf("the link gives %d", status)
	}
	return v
}

func newVisitor(t *testing.T, c *Console) *visitor {
	jar, _ := cookiejar.New(nil)
	dial := func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("tcp", c.listeners[0].Addr().String())
	}
	client := &http.Client{Jar: jar, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	return &visitor{c, t, client, fmt.Sprintf("http://%s:%d", c.door.host, c.Port())}
}

// ask sends a request with pairs of a header and its value. It returns the status, the page that follows, and the body.
func (v *visitor) ask(method, path, body string, headers ...string) (int, string, string) {
	v.t.Helper()
	req, _ := http.NewRequest(method, v.site+path, strings.NewReader(body))
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for pair := range slices.Chunk(headers, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	req.Host = cmp.Or(req.Header.Get("Host"), req.Host)
	resp, err := v.client.Do(req)
	if err != nil {
		v.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	if bytes.Contains(text, []byte("cannot show this page")) {
		v.t.Fatalf("%s: %s", path, text)
	}
	return resp.StatusCode, resp.Header.Get(nextHeader), string(text)
}

func (v *visitor) get(path string) (int, string) {
	v.t.Helper()
	status, _, body := v.ask("GET", path, "")
	return status, html.UnescapeString(body)
}

var seenField = regexp.MustCompile(`\bseen=[^&]*`)

// post sends a form, and returns the page that follows and the answer. The field seen has names in place of a digest.
func (v *visitor) post(path, form string) (next, body string) {
	v.t.Helper()
	form = seenField.ReplaceAllStringFunc(form, func(field string) string {
		return "seen=" + digestNames(strings.Split(strings.TrimPrefix(field, "seen="), ","))
	})
	_, next, body = v.ask("POST", path, form, "Origin", v.site)
	return next, html.UnescapeString(body)
}

func (v *visitor) await(path, text string) (body string) {
	v.t.Helper()
	wait.Until(v.t, path+" shows "+text, func() bool {
		_, body = v.get(path)
		return strings.Contains(body, text)
	})
	return body
}

func countRecords(t *testing.T, conn *client.Conn) uint64 {
	t.Helper()
	status, err := conn.Fleet.Status(t.Context(), &apipb.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return status.GetLogSize()
}

func setGroup(t *testing.T, conn *client.Conn, name, members string) {
	t.Helper()
	ask := &apipb.SetGroupRequest{Name: name, Members: members}
	if _, err := conn.Fleet.SetGroup(t.Context(), ask); err != nil {
		t.Error(err)
	}
}

const pingForm = "target=m01&method=test.ping&seen=m01&do=send"

func TestStrangersGetNothing(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 1)
	operator := startConsole(t, Options{Conn: f.Conn})
	stranger, before := newVisitor(t, operator.Console), countRecords(t, f.Conn)
	cookie := cookieName + "=" + operator.door.cookie
	own := []string{"Origin", operator.site}
	for name, c := range map[string]struct {
		by      *visitor
		headers []string
	}{
		"no cookie":         {stranger, own},
		"a wrong cookie":    {stranger, append([]string{"Cookie", cookieName + "=" + rand.Text()}, own...)},
		"by address":        {stranger, []string{"Host", "127.0.0.1", "Origin", "http://127.0.0.1"}},
		"a rebound name":    {stranger, []string{"Host", "evil.test", "Origin", "http://evil.test", "Cookie", cookie}},
		"another origin":    {operator, []string{"Origin", "http://evil.test"}},
		"another port":      {operator, []string{"Origin", "http://" + operator.door.host + ":1"}},
		"a sandboxed page":  {operator, []string{"Origin", "null"}},
		"a same-site image": {operator, []string{"Sec-Fetch-Site", "same-site"}},
	} {
		for _, r := range [][2]string{{"GET", "/machines"}, {"GET", "/static/console.js"}, {"POST", "/order"}} {
			status, _, body := c.by.ask(r[0], r[1], pingForm, c.headers...)
			if status < 400 || len(body) > 120 || strings.Contains(body, "localhost") {
				t.Errorf("%s: %s gives %d: %.200s", name, r, status, body)
			}
		}
	}
	if status, _, _ := operator.ask("POST", "/order", pingForm); status != http.StatusForbidden {
		t.Errorf("an order without an origin gives %d", status)
	}
	if after := countRecords(t, f.Conn); after != before {
		t.Errorf("the audit log has grown from %d to %d records", before, after)
	}
	if next, body := operator.post("/order", pingForm); next == "" {
		t.Errorf("the operator's own order is refused: %s", body)
	}
}

func TestLinkWorksOnce(t *testing.T) {
	t.Parallel()
	operator := startConsole(t, Options{Conn: fleettest.New(t, 0).Conn})
	link := strings.TrimPrefix(operator.NewLink(), operator.site)
	for i, want := range []int{http.StatusOK, http.StatusForbidden} {
		v := newVisitor(t, operator.Console)
		v.get(enterPath + "?key=")
		if v.get(link); first(v.get("/")) != want {
			t.Errorf("after use %d of the link the overview gives %d; want %d", i+1, first(v.get("/")), want)
		}
	}
}

func first(status int, _ string) int { return status }

func TestConsoleEndsWhenNobodyLooks(t *testing.T) {
	t.Parallel()
	c, err := Listen(Options{Idle: time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Run(t.Context()); !errors.Is(err, ErrIdle) {
		t.Errorf("Run gives %v", err)
	}
}

// A new action fails this test until it has a form here.
func TestNoActionHappensUnconfirmed(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 1)
	job, _ := startConsole(t, Options{Conn: f.Conn}).post("/order", pingForm)
	forms := map[string][]string{
		"/order": {
			"target=m01&seen=m01&do=send&method=command.shell&arg.script=true",
			"target=m01&seen=m01&do=send&method=file.read&arg.path=/etc/hostname",
			"target=m01&seen=m01&do=dry-run&method=file.write&arg.path=/etc/hostname&arg.content=x",
		},
		"/jobs/{id}/pause": {""}, "/jobs/{id}/resume": {"stage=1"}, "/jobs/{id}/cancel": {""}, "/map/build": {""},
		"/groups": {"group=g&picked=m01"}, "/joining/approve": {"name=n1"}, "/joining/line": {"name=*&uses=1&ttl=1h"},
		"/joining/sign": {"name=n&role=minion&fingerprint=x"}, "/joining/reject": {"name=n&role=minion&fingerprint=x"},
		"/audit/verify": nil, "/labels": {"target=m01&key=a&value=b", "target=m01&key=a"},
		"/maintenance": {"target=m01&for=1h"}, "/maintenance/end": {"target=m01"}, "/schedules/{name}/stop": {""},
		"/schedules/{name}/pause": {""}, "/schedules/{name}/resume": {""},
		"/requests/{digest}/reject": {""}, "/requests/{digest}/approve": nil, // See playApproval.
	}
	refuse := func(context.Context, Question) error { return errors.New("the operator says no") }
	for want, opt := range map[string]Options{"the operator says no": {Confirm: refuse}, "--read-only": {ReadOnly: true}} {
		opt.Conn = f.Conn
		v := startConsole(t, opt)
		v.await(job, "state done")
		before := countRecords(t, f.Conn)
		for path := range v.listActions() {
			if _, listed := forms[path]; !listed {
				t.Errorf("the test lacks %s", path)
			}
			for _, form := range forms[path] {
				if _, body := v.post(strings.Replace(path, "/jobs/{id}", job, 1), form); !strings.Contains(body, want) {
					t.Errorf("%s %s gives %s; want %q", path, form, body, want)
				}
			}
		}
		if after := countRecords(t, f.Conn); after != before {
			t.Errorf("%s: the audit log has grown from %d to %d records", want, before, after)
		}
		if next, _ := v.post("/order", pingForm); (next == "") != opt.ReadOnly {
			t.Errorf("%s: an order that only looks leads to %q", want, next)
		} else if next != "" {
			job = next
			v.await(job, "state done")
		}
	}
}

func TestOrderReachesOnlyTheMachinesThatWereShown(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 2)
	for members, want := range map[string]string{"m01,m02": "now targets 2 machines", "m02": "targets 1 machine: m02"} {
		setGroup(t, f.Conn, "g", "m01")
		questions := 0
		v := startConsole(t, Options{Conn: f.Conn, Confirm: func(context.Context, Question) error {
			questions++
			setGroup(t, f.Conn, "g", members)
			return nil
		}})
		for _, when := range []string{"during the question", "since the preview"} {
			next, body := v.post("/order", "target=@g&method=command.shell&arg.script=true&seen=m01&do=send")
			if next != "" || !strings.Contains(body, want) || questions != 1 {
				t.Errorf("after a change %s, the order leads to %q, and gives %s; want %q", when, next, body, want)
			}
		}
	}
}

func TestGuardNeedsTheTypedNumber(t *testing.T) {
	t.Parallel()
	v := startConsole(t, Options{Conn: fleettest.New(t, 2).Conn})
	form := "target=m*&method=file.remove&seen=m01,m02&do=send&arg.path=" + t.TempDir() + "/none&count="
	for _, typed := range []string{"", "1"} {
		if next, body := v.post("/order", form+typed); next != "" || !strings.Contains(body, "--yes-count 2") {
			t.Errorf("with %q the order leads to %q, and gives %s", typed, next, body)
		}
	}
	if next, body := v.post("/order", form+"2"); next == "" {
		t.Errorf("with the right number the order gives %s", body)
	}
}

// The terminal shows what the page hides, or a script could hide a command in it.
func TestSecretsStayOffThePages(t *testing.T) {
	t.Parallel()
	var asked atomic.Value
	v := startConsole(t, Options{Conn: fleettest.New(t, 1).Conn, Confirm: func(_ context.Context, q Question) error {
		asked.Store(q.Command)
		return nil
	}})
	const form = "target=m01&method=command.shell&arg.script=exit+7&arg.stdin=hunter2&arg.env=A%3Dhunter3&seen=m01"
	_, preview := v.post("/order", form)
	job, _ := v.post("/order", form+"&do=send")
	page := v.await(job, "Run again")
	_, rerun := v.get("/order?rerun=" + path.Base(job))
	if strings.Contains(preview+page+rerun, "hunter") || !strings.Contains(rerun, "\nexit 7</textarea>") {
		t.Errorf("the pages show a secret, or the rerun lacks its script:\n%s\n%s", preview, rerun)
	}
	if !strings.Contains(rerun, "Fill in again: env, stdin.") {
		t.Errorf("the rerun does not name the secrets that it lacks:\n%s", rerun)
	}
	if want := "dominion call m01 command.shell script='exit 7' env='A=hunter3' stdin=hunter2"; asked.Load() != want {
		t.Errorf("the terminal asks for %s; want %s", asked.Load(), want)
	}
	record, _ := strconv.ParseUint(regexp.MustCompile(`record (\d+)`).FindStringSubmatch(page)[1], 10, 64)
	if _, err := v.conn.History.Redact(t.Context(), &apipb.RedactRequest{Record: record}); err != nil {
		t.Fatal(err)
	}
	if _, rerun := v.get("/order?rerun=" + path.Base(job)); strings.Contains(rerun, "exit 7") {
		t.Error("the rerun has the script of a redacted job")
	}
}

func TestFurtherTabsLeaveTheBrowserAConnection(t *testing.T) {
	t.Parallel()
	v := startConsole(t, Options{Conn: fleettest.New(t, 0).Conn})
	for range maxStreams {
		req, _ := http.NewRequest("GET", v.site+"/", nil)
		req.Header.Set("Accept", "text/event-stream")
		resp, err := v.client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
	}
	v.client.Timeout = wait.Patience
	began := time.Now()
	_, _, body := v.ask("GET", "/", "", "Accept", "text/event-stream")
	if !strings.Contains(body, "Overview") || time.Since(began) >= wait.Patience {
		t.Errorf("a further stream does not end after one update: %s", body)
	}
}

func TestRefusalIsNoOutage(t *testing.T) {
	c := &Console{}
	for code, refused := range map[call.Code]bool{call.Unavailable: false, call.Denied: true, call.Revoked: true} {
		r := &request{fleet: &fleet{}, pulse: &pulse{err: call.Errorf(code, "no")}}
		if got := c.newFrame(r, view{}).Refused; got != refused {
			t.Errorf("%s counts as a refusal: %t", code, got)
		}
	}
}

func TestAuditPagesShowEachRecordOnce(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 0)
	for i := range 2*recordsPerPage + 5 {
		setGroup(t, f.Conn, "g", fmt.Sprint("m", i))
	}
	v, want := startConsole(t, Options{Conn: f.Conn}), int(countRecords(t, f.Conn))
	for next := []string{"", "/audit"}; next != nil; {
		_, body := v.get(next[1])
		for _, m := range regexp.MustCompile(`id="record-(\d+)"`).FindAllStringSubmatch(body, -1) {
			if want--; m[1] != strconv.Itoa(want) {
				t.Fatalf("%s has record %s; want %d", next[1], m[1], want)
			}
		}
		next = regexp.MustCompile(`href="([^"]*)" data-key="]"`).FindStringSubmatch(body)
	}
	if want != 0 {
		t.Errorf("%d records are on no page", want)
	}
}

// With any text as a word, a shell reads the command line of a page back as the same words.
func FuzzCommandLine(f *testing.F) {
	for _, seed := range []string{"a=b c", "it's", "$(id)", "=", "a=", "x='\n", "~", "a=~", "{a,b}", "#", "", "a\\n\n'\"\u00a0#"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, word string) {
		if !utf8.ValidString(word) || strings.Contains(word, "\x00") {
			return
		}
		line := (&Console{opt: Options{Program: "dominion"}}).commandLine(word, "end")
		if strings.ContainsFunc(line, func(r rune) bool { return !unicode.IsPrint(r) }) {
			t.Errorf("%q has a character that the terminal would escape", line)
		}
		if got, err := shell.Fields(line, nil); err != nil || !slices.Equal(got, []string{"dominion", word, "end"}) {
			t.Errorf("%s is read as %q, %v", line, got, err)
		}
	})
}

// The stages that a form shows as flags are those that it orders.
func FuzzOrderForm(f *testing.F) {
	f.Add("canary=1,10%25&batch=3&max-failures=5%25&pause=1m&confirm=on&timeout=0")
	f.Add("order-by=group%3Drack*&wait-for=1h&timeout=-1")
	f.Add("order-by=group+--confirm")
	f.Fuzz(func(t *testing.T, text string) {
		form, _ := url.ParseQuery(text)
		if o, _, err := readOptions(form, false); err == nil && o.Rollout.On() {
			if again, err := rollout.Parse(o.Rollout.String()); err != nil || !reflect.DeepEqual(again, o.Rollout) {
				t.Errorf("%+v is shown as %s, which is %+v, %v", o.Rollout, o.Rollout.String(), again, err)
			}
		}
	})
}

func TestSearchByConditionAgreesWithTheOverlord(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 3)
	setGroup(t, f.Conn, "g", "m02")
	v := startConsole(t, Options{Conn: f.Conn})
	for _, name := range []string{"m01", "m02", "m03"} {
		v.await("/machines/"+name, "kernel")
	}
	v.get("/machines?sort=facts.os") // The console has all facts now, and evaluates conditions itself.
	for _, condition := range []string{
		`facts.cpu.count > 0 && name != "m01"`, `"g" in groups`, `size(groups) == 0 && has(facts.os)`, `facts.os == "no"`,
	} {
		want, err := v.resolveSearch(t.Context(), &machineList{}, &machinesPage{Target: "*", Where: condition})
		_, page := v.get("/machines?q=" + url.QueryEscape(condition))
		var got []string
		for _, m := range regexp.MustCompile(`data-pick="(\w+)"`).FindAllStringSubmatch(page, -1) {
			got = append(got, m[1])
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s finds %q; the overlord %q, %v", condition, got, want, err)
		}
	}
	v.await("/machines?q="+url.QueryEscape(`facts.version > "9"`), "Likely mistake: facts.version")
}
