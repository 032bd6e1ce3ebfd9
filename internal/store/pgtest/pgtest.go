// Package pgtest starts PostgreSQL servers for tests: each in a directory of its
// own, on loopback, as a user without rights.
package pgtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/wait"
)

// Server is a PostgreSQL server that ends with the test. Whoever comes from this
// machine is its superuser "dominion".
type Server struct {
	Dir  string // of the cluster
	Port string

	t         testing.TB
	bin       string
	databases atomic.Int64
}

// New starts a server. settings are lines of postgresql.conf. Without PostgreSQL
// the test is skipped, and says so; root can install it, so for root it fails.
func New(t testing.TB, settings ...string) *Server {
	t.Helper()
	s := prepare(t)
	s.initdb()
	s.configure(settings)
	s.Start()
	return s
}

// initdb makes the cluster. That takes seconds, so the tests of one run of tools/testrun.sh
// copy the first one.
func (s *Server) initdb() {
	s.t.Helper()
	shared := os.Getenv("DOMINION_TEST_SHARED")
	template := filepath.Join(shared, "pgtemplate")
	copyTree := func(from, to string) {
		if out, err := exec.Command("cp", "-aT", from, to).CombinedOutput(); err != nil {
			s.t.Fatalf("cp: %v: %s", err, out)
		}
	}
	if _, err := os.Stat(template); shared != "" && err == nil {
		copyTree(template, s.Dir)
		return
	}
	s.run("initdb", "--pgdata", s.Dir, "--username", "dominion", "--auth", "trust", "--encoding", "UTF8", "--no-sync", "--no-instructions")
	if shared != "" {
		copyTree(s.Dir, s.Dir+".copy")
		_ = os.Rename(s.Dir+".copy", template) // another test may have been quicker
	}
}

// prepare returns a server without a cluster.
func prepare(t testing.TB) *Server {
	t.Helper()
	s := &Server{t: t, bin: programs(t)}
	// Not t.TempDir: the parent of that is closed to other users.
	parent, err := os.MkdirTemp("", "pgtest") //nolint:usetesting // see above
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(parent); err != nil {
			t.Error(err)
		}
	})
	if err := os.Chmod(parent, 0o755); err != nil {
		t.Fatal(err)
	}
	s.Dir = filepath.Join(parent, "data")
	if err := os.Mkdir(s.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if c := credential(t); c != nil {
		if err := os.Chown(s.Dir, int(c.Uid), int(c.Gid)); err != nil {
			t.Fatal(err)
		}
	}
	s.Port = strings.TrimPrefix(freeport.Address(t, "tcp"), "127.0.0.1:")
	return s
}

func (s *Server) configure(settings []string) {
	s.t.Helper()
	lines := append([]string{
		"listen_addresses = '127.0.0.1'", "port = " + s.Port, "unix_socket_directories = ''", "shared_buffers = 32MB", "log_min_messages = warning",
	}, settings...)
	f, err := os.OpenFile(filepath.Join(s.Dir, "postgresql.conf"), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		s.t.Fatal(err)
	}
	_, err = f.WriteString("\n" + strings.Join(lines, "\n") + "\n")
	if err := errors.Join(err, f.Close()); err != nil {
		s.t.Fatal(err)
	}
}

// Standby starts a copy of the server that follows it under a name.
func (s *Server) Standby(name string) *Server {
	s.t.Helper()
	b := prepare(s.t)
	b.run("pg_basebackup", "--pgdata", b.Dir, "--write-recovery-conf", "--checkpoint", "fast", "--no-sync",
		"--dbname", fmt.Sprintf("host=127.0.0.1 port=%s user=dominion application_name=%s", s.Port, name))
	b.configure([]string{"synchronous_standby_names = ''"})
	b.Start()
	return b
}

// Set changes a setting while the server runs.
func (s *Server) Set(name, value string) {
	s.t.Helper()
	s.SQL("postgres", "ALTER SYSTEM SET "+name+" = '"+value+"'")
	s.SQL("postgres", "SELECT pg_reload_conf()")
}

// WriteFile replaces a file in the cluster's directory.
func (s *Server) WriteFile(name, text string) {
	s.t.Helper()
	path := filepath.Join(s.Dir, name)
	err := os.WriteFile(path, []byte(text), 0o600)
	if c := credential(s.t); c != nil && err == nil {
		err = os.Chown(path, int(c.Uid), int(c.Gid))
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// RequirePassword makes a superuser who must log in with a password. It restarts the server.
func (s *Server) RequirePassword(role, password string) {
	s.t.Helper()
	s.SQL("postgres", "CREATE ROLE "+role+" LOGIN SUPERUSER PASSWORD '"+password+"'")
	s.WriteFile("pg_hba.conf", "host all "+role+" 127.0.0.1/32 scram-sha-256\nhost all all 127.0.0.1/32 trust\n")
	s.Stop("fast")
	s.Start()
}

// Promote makes a standby the server that is written to.
func (s *Server) Promote() {
	s.t.Helper()
	s.run("pg_ctl", "promote", "--wait", "--pgdata", s.Dir)
}

// Start starts the server, again after Stop, and returns when it answers.
func (s *Server) Start() {
	s.t.Helper()
	s.run("pg_ctl", "start", "--wait", "--silent", "--pgdata", s.Dir, "--log", filepath.Join(s.Dir, "log"))
	s.t.Cleanup(func() {
		if _, err := os.Stat(filepath.Join(s.Dir, "postmaster.pid")); err == nil {
			s.Stop("immediate")
		}
	})
}

// Stop stops the server: "fast" ends what clients do, "immediate" is a crash.
func (s *Server) Stop(mode string) {
	s.t.Helper()
	s.run("pg_ctl", "stop", "--wait", "--silent", "--pgdata", s.Dir, "--mode", mode)
}

// Database makes an empty database and gives its URL.
func (s *Server) Database() string {
	s.t.Helper()
	name := "d" + strconv.FormatInt(s.databases.Add(1), 10)
	s.SQL("postgres", "CREATE DATABASE "+name)
	return s.URL(name)
}

// URL is that of a database. Of several servers it names all: the first one that
// takes writes is used.
func (s *Server) URL(database string, others ...*Server) string {
	hosts := "127.0.0.1:" + s.Port
	for _, o := range others {
		hosts += ",127.0.0.1:" + o.Port
	}
	return "postgres://dominion@" + hosts + "/" + database + "?sslmode=disable"
}

// SQL carries out a statement with psql and gives what it prints.
func (s *Server) SQL(database, text string) string {
	s.t.Helper()
	return s.run("psql", "--no-psqlrc", "--quiet", "--tuples-only", "--no-align", "--set", "ON_ERROR_STOP=1",
		"--dbname", s.URL(database), "--command", text)
}

// Dump backs a database up and gives the file.
func (s *Server) Dump(database string) string {
	s.t.Helper()
	file := filepath.Join(s.Dir, database+".dump") // where the server's user may write
	s.run("pg_dump", "--format", "custom", "--file", file, s.URL(database))
	return file
}

// Restore restores a dump into an empty database.
func (s *Server) Restore(database, file string) {
	s.t.Helper()
	s.run("pg_restore", "--no-owner", "--exit-on-error", "--dbname", s.URL(database), file)
}

// run runs a program of PostgreSQL's and gives its output.
func (s *Server) run(name string, args ...string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.t.Context()), time.Minute) // cleaning up needs it, too
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(s.bin, name), args...)
	cmd.Dir = "/"
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "LC_ALL=C.UTF-8", "TZ=UTC"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: credential(s.t), Setpgid: true}
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	cmd.WaitDelay = time.Second // a server that was started may hold them
	if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		log, _ := os.ReadFile(filepath.Join(s.Dir, "log")) // there may be none
		if ctx.Err() != nil {
			s.t.Fatalf("%s%s did not finish within a minute\n%s\n%s", wait.TimedOut, name, out.Bytes(), log)
		}
		s.t.Fatalf("%s: %v\n%s\n%s", name, err, out.Bytes(), log)
	}
	return strings.TrimSpace(out.String())
}

// BinVariable names the environment variable that holds the directory of another PostgreSQL's programs.
const BinVariable = "DOMINION_POSTGRES_BIN"

// programs returns the directory in BinVariable, or else that of the newest PostgreSQL that is installed.
func programs(t testing.TB) string {
	t.Helper()
	if dir := os.Getenv(BinVariable); dir != "" {
		return dir
	}
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if err != nil {
		t.Fatal(err)
	}
	if len(found) > 0 {
		version := func(path string) int {
			n, _ := strconv.Atoi(strings.Split(path, "/")[4]) // what is no number comes first
			return n
		}
		return filepath.Dir(slices.MaxFunc(found, func(a, b string) int { return version(a) - version(b) }))
	}
	missing(t, "postgresql")
	return ""
}

// missing skips a test that lacks a Debian package. For root, who can install it, the test fails.
func missing(t testing.TB, debianPackage string) {
	t.Helper()
	if _, err := exec.LookPath("apt-get"); err == nil && os.Geteuid() == 0 {
		t.Fatalf("%s: %s is not installed; tools/setup.sh does it", t.Name(), debianPackage)
	}
	t.Skipf("SKIPPED %s: Debian's package %s is not installed", t.Name(), debianPackage)
}

// credential returns the user that servers run as, nil for the one we are: root may
// not run them.
func credential(t testing.TB) *syscall.Credential {
	t.Helper()
	if os.Geteuid() != 0 {
		return nil
	}
	u, err := user.Lookup("postgres")
	if err != nil {
		u, err = user.Lookup("nobody")
	}
	if err != nil {
		t.Fatal(err)
	}
	uid, err := strconv.ParseUint(u.Uid, 10, 32)
	if err != nil {
		t.Fatal(err)
	}
	gid, err := strconv.ParseUint(u.Gid, 10, 32)
	if err != nil {
		t.Fatal(err)
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
}

// Opens reports whether psql can connect by a URL.
func (s *Server) Opens(url string) bool {
	cmd := exec.CommandContext(s.t.Context(), filepath.Join(s.bin, "psql"), "--no-psqlrc", "--no-password", "--dbname", url, "--command", "")
	cmd.Env = []string{"LC_ALL=C.UTF-8"}
	return cmd.Run() == nil
}
