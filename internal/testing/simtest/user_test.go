package simtest

import (
	"bufio"
	"context"
	"os"
	"strings"
	"testing/synctest"
	"time"

	"dominion/internal/cli"
	"dominion/internal/sys/sockets"
	"dominion/internal/testing/fleettest"
)

// hang is the simulated time after which a command fails its test.
const hang = 4 * time.Minute

// user is somebody who types commands.
type user struct {
	site  *site
	host  *fleettest.Host
	home  string
	state string // state is DOMINION_STATE.
	login string // login is DOMINION_CONTEXT.
}

// login adds an operator, who logs in from another host.
func (s *site) login(name string) *user {
	s.t.Helper()
	token, home := s.write(name+".token", s.root.do("operator add "+name).word()), s.makeDir("home-"+name)
	u := &user{site: s, host: s.bubble.Host(home), home: home}
	u.do("login --overlord", s.Address, "--pin", s.Pin, "--token-file", token, name).tells("operator " + name)
	u.login = name
	return u
}

// start starts a command in the site's directory, and returns when it has ended or waits. The words of line have no
// blanks, but those of more may.
func (u *user) start(line string, more ...string) *command {
	t, words := u.site.t, append(strings.Fields(line), more...)
	t.Helper()
	t.Setenv("XDG_CONFIG_HOME", u.home)
	t.Setenv("HOME", u.home)
	t.Chdir(u.site.dir)
	null, err := os.Open(os.DevNull)
	noError(t, err)

	c := &command{t: t, line: "dominion " + strings.Join(words, " "), done: make(chan struct{})}
	env := map[string]string{"DOMINION_STATE": u.state, "DOMINION_CONTEXT": u.login}
	program, free := newProgram()
	program.Root = u.site.path("host")
	app := cli.NewApp(program, null, null, null, func(name string) string { return env[name] })
	app.Stdout, app.Stderr = bufio.NewWriter(&c.out), &c.err

	synctest.Wait()
	go func() {
		defer close(c.done)
		defer null.Close()
		defer free()
		process := u.host.NewProcess()
		defer process.Exit()
		ctx, cancel := context.WithTimeout(sockets.WithNetwork(t.Context(), sockets.Simulate(process)), hang)
		defer cancel()

		began := time.Now()
		c.status = app.Main(ctx, words)
		c.took = time.Since(began)
	}()
	synctest.Wait()
	return c
}

// try runs a command to its end.
func (u *user) try(line string, more ...string) *command {
	u.site.t.Helper()
	return u.start(line, more...).wait()
}

// do runs a command, and wants success.
func (u *user) do(line string, more ...string) *command {
	u.site.t.Helper()
	return u.try(line, more...).exits(0)
}

// ends runs a command, and wants an exit status.
func (u *user) ends(status int, line string) *command {
	u.site.t.Helper()
	return u.try(line).exits(status)
}

// sees repeats a command until it prints a text.
func (u *user) sees(line, text string) (c *command) {
	u.site.t.Helper()
	defer func() {
		if c != nil && !strings.Contains(c.out.String(), text) {
			u.site.t.Logf("the last try: %s", c)
		}
	}()
	u.site.bubble.Until(line+" prints "+text, func() bool {
		c = u.try(line)
		return strings.Contains(c.out.String(), text)
	})
	return c
}
