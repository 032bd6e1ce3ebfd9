package support

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/client"
)

const secret = "hunter2"

func wantKept(t *testing.T, what string, got []byte, wanted ...string) {
	t.Helper()
	if bytes.Contains(got, []byte(secret)) {
		t.Errorf("%s has the secret:\n%s", what, got)
	}
	for _, want := range wanted {
		if !bytes.Contains(got, []byte(want)) {
			t.Errorf("%s lacks %q:\n%s", what, want, got)
		}
	}
}

func TestFreeTextKeepsOnlyKnownPhrases(t *testing.T) {
	for text, want := range map[string]string{
		"":                          "",
		secret:                      "...",
		"agent stopped":             "agent stopped",
		"read x: permission denied": "... permission denied",
		"the database postgres://u:hunter2@db is unreachable: x": "the database ... is unreachable ...",
		"busy7denied": "busy ... denied",
		"7busy":       "... busy",
	} {
		if got := keepPhrases(text); got != want {
			t.Errorf("keepPhrases(%q) = %q; want %q", text, got, want)
		}
	}
}

func TestConfigurationKeepsOnlyPlainValues(t *testing.T) {
	overlord := `# hunter2
name: dc1
store: postgres://dominion:hunter2@db/dominion
parent_proxy: http://bob:hunter2@proxy:3128
address: bob:hunter2@dc1
listen: :51235
  hunter2
pin: ` + strings.Repeat("a", 64) + `
hunter2: x
names: [dc1.example.org, {hunter2: hunter2}]
sso: {client_secret: &s hunter2, issuer: "https://id/?hunter2", runners: [{claims: [hunter2]}]}
policy: *s
max_jobs: hunter2
hooks: {proxy: hunter2, timeout: 5s}
provision: {kernel_args: password=hunter2}
`
	got := filterConfig([]byte(overlord), false)
	wantKept(t, "overlord.yaml", got, "name: dc1\n", "store: ... # PostgreSQL", "names: dc1.example.org", "pin: ...",
		"sso.client_secret: ...", "hooks.timeout: 5s", "Line 9 has an unknown key", "has an error")

	agent := "overlords: [dc1:51235]\nproxy: hunter2\ntoken_file: hunter2\n" +
		"events: [{name: db, check: [check_pgsql, -p, hunter2], text: hunter2}]\nchecks: {commands: [[x, hunter2]]}\n"
	wantKept(t, "minion.yaml", filterConfig([]byte(agent), true), "overlords: dc1:51235", "events.name: db")
	wantKept(t, "agent.yaml", filterConfig([]byte("overlords: [dc1:51235]\n"), false), "overlords: dc1:51235")
	wantKept(t, "a broken file", filterConfig([]byte("name: x\nstore: 'hunter2\n"), false), "has an error")
}

// writeLog logs a secret in each way in which a daemon could.
func writeLog(h slog.Handler) {
	log := slog.New(h)
	log.Info("order starts", "operator", "alice", "line", `run "x job=hunter2" job=hunter2`, "comment", secret)
	log.Warn("event hook failed", "error", errors.New("exit status 1: "+secret), "machine", "web1")
	log.Info("http: panic serving " + secret)                 //nolint:sloglint,nolintlint // A library does that.
	log.Info("no such file", secret, 1, "x job="+secret, "y") //nolint:sloglint,nolintlint // Func's modules do that.
	log.Info("listening", "address", "https://hooks.example.org/"+secret)
}

func TestLogsKeepOnlyMessagesAndListedKeys(t *testing.T) {
	var log bytes.Buffer
	writeLog(slog.NewJSONHandler(&log, nil))
	writeLog(slog.NewTextHandler(&log, nil))
	log.WriteString("panic: hunter2\n\tdominion/internal/x.go:12 +0x1d\n" + `{"msg":"hunter"}` + "\n" +
		`time=1 level=INFO msg=cut line="a job=hunter2` + "\n")
	path := filepath.Join(t.TempDir(), "log")
	if err := os.WriteFile(path, log.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}

	got, err := readLogFile(path)
	if err != nil {
		t.Fatal(err)
	}
	wantKept(t, "the log", got, `"stack":"dominion/internal/x.go:12"`, `"text":"panic ..."`)
	for _, want := range []string{`"msg":"order starts","operator":"alice"`, `"error":"exit status ..."`} {
		if n := bytes.Count(got, []byte(want)); n != 2 {
			t.Errorf("%s is there %d times; want it for both formats:\n%s", want, n, got)
		}
	}
}

func TestJournalLosesWhatJobsHaveLogged(t *testing.T) {
	var listed []byte
	add := func(pid, transport, program string, message any) {
		listed = appendRecord(listed, map[string]any{
			"_PID": pid, "_TRANSPORT": transport, "SYSLOG_IDENTIFIER": program, "MESSAGE": message,
			"__REALTIME_TIMESTAMP": "1700000000000000",
		})
	}
	ofJob := `{"time":"1","level":"INFO","msg":"x","job":"hunter2"}`
	add("7", "stdout", "dominion", `{"time":"1","level":"INFO","msg":"order starts","line":"hunter2"}`)
	add("8", "syslog", "dominion", ofJob)
	add("9", "stdout", "app", ofJob)
	add("7", "stdout", "dominion", []int{104, 255})
	add("1", "journal", "systemd", "Stopping hunter2")
	wantKept(t, "the journal", filterJournal(listed), "order starts", `"systemd":"Stopping ...","time":"2023-11-14`)
}

func FuzzFilters(f *testing.F) {
	f.Add(`time=1 level=INFO msg="a b" job=x`)
	f.Add(`{"time":1,"level":[{"error":"x"}],"msg":"x"}`)
	f.Add("sso: {runners: [&a {name: x}, *a]}")
	f.Fuzz(func(t *testing.T, text string) {
		if line := appendRecord(nil, filterLine(text)); !json.Valid(line) {
			t.Errorf("filterLine(%q) gives %q", text, line)
		}
		filterJournal([]byte(text))
		filterConfig([]byte(text), len(text)%2 == 0)
		if got := keepPhrases(text + secret + text); strings.Contains(got, secret) {
			t.Errorf("keepPhrases keeps %q", got)
		}
	})
}

func TestBundleIsWrittenWhileTheOverlordHangs(t *testing.T) {
	t.Setenv("PATH", t.TempDir()) // The test asks neither the journal nor systemd of this host.
	state := t.TempDir()
	t.Chdir(state) // The path of a socket must be short.
	silent, err := new(net.ListenConfig).Listen(t.Context(), "unix", client.Socket)
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()

	// A slow machine may need a longer wait for the sources that do answer.
	var files []File
	for wait := 200 * time.Millisecond; len(files) == 0 || files[4].Err != nil || files[5].Err != nil; wait *= 2 {
		if wait > time.Minute {
			t.Fatalf("the host is not described: %v, %v", files[4].Err, files[5].Err)
		}
		files = Collect(t.Context(), Sources{
			Root:  t.TempDir(),
			State: state, Wait: wait, Include: []string{filepath.Join(state, client.Socket)},
			Dial: func(ctx context.Context) (*client.Conn, error) {
				return client.Dial(ctx, client.Endpoint{State: "."})
			},
		})
	}

	var archive bytes.Buffer
	if err := WriteArchive(&archive, append(files, File{Name: "x", Err: errors.New(secret)})); err != nil {
		t.Fatal(err)
	}
	unzipped, err := gzip.NewReader(&archive)
	if err != nil {
		t.Fatal(err)
	}
	var all bytes.Buffer
	for r := tar.NewReader(unzipped); ; {
		if _, err := r.Next(); err != nil {
			break
		}
		if _, err := io.CopyN(&all, r, maxRead); !errors.Is(err, io.EOF) {
			t.Fatal(err)
		}
	}
	wantKept(t, "the bundle", all.Bytes(), "not collected: status.json: no answer", "not collected: denied.json",
		"not collected: included-1-overlord.sock", "MiB are free", "program: ")
}
