//go:build system

package systemtest_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
)

const peoplesPolicy = "- {operators: 'alice,bob', methods: '*', read: '*', targets: '*'}\n"

// assistantSite is a site with the lines that dominion mcp setup has printed.
type assistantSite struct {
	*site
	bot, bob *user
	version  *roster.Version
	setup    struct {
		Key           string
		ReadPolicy    string `json:"read_policy"`
		RosterPerson  string `json:"roster_person"`
		RosterPolicy  string `json:"roster_policy"`
		ProposePolicy string `json:"propose_policy"`
		Client        json.RawMessage
	}
}

// newAssistantSite has no machine and no roster yet.
func newAssistantSite(t *testing.T) *assistantSite {
	s := &assistantSite{site: newSite(t, program.Today(t))}
	noError(t, json.Unmarshal(s.user("assistant").do("mcp setup -o json").out.Bytes(), &s.setup))
	rights := s.write("policy.yaml", peoplesPolicy+s.setup.ReadPolicy)
	s.up("--autosign", "*", "--config", s.write("overlord.yaml", "policy: "+rights))
	s.bot, s.bob = s.login("assistant"), s.loginPerson("bob")
	return s
}

// addRoster publishes a roster with the assistant, and only then lets the policy allow changes.
func (s *assistantSite) addRoster() {
	first := rt.First(s.pin, "{teams: ops, methods: '*', targets: '*'}")
	lines := "\n  - {teams: ops, methods: '*', targets: '*'}\n" + s.setup.RosterPolicy
	text := roster.SetKey([]byte(string(first.Text)+s.setup.RosterPerson), "policy", lines)
	s.version = s.publish(rt.Seal(text, "alice", "bob"))
	s.setPolicy(peoplesPolicy + s.setup.ReadPolicy + s.setup.ProposePolicy)
}

// toolClient talks to a server, or to a program that passes the calls on.
type toolClient struct {
	t       *testing.T
	in      io.WriteCloser
	out     *bufio.Reader
	log     *output
	calls   int
	longest int // It is the size of the largest message from the server.
}

func (u *user) startToolClient(argv ...string) *toolClient {
	cmd := exec.Command(argv[0], argv[1:]...)
	c := &toolClient{t: u.t, in: rt.Must(cmd.StdinPipe()), out: bufio.NewReader(rt.Must(cmd.StdoutPipe())), log: new(output)}
	cmd.Env, cmd.Dir, cmd.Stderr, cmd.SysProcAttr = u.env, u.dir, c.log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	noError(u.t, cmd.Start())
	u.t.Cleanup(func() {
		c.in.Close()
		if err := cmd.Wait(); err != nil {
			u.t.Errorf("%s did not exit cleanly at the end of its input: %v\n%s", argv[0], err, c.log)
		}
	})
	return c
}

// startServer speaks the protocol itself, and so sees the messages as they are.
func (s *assistantSite) startServer() *toolClient {
	c := s.bot.startToolClient(s.binary, "mcp", "--context", "assistant")
	c.send("initialize", `{"protocolVersion":"2025-11-25","capabilities":{},"clientInfo":{"name":"test","version":"1"}}`)
	c.receive(new(any))
	fmt.Fprintln(c.in, `{"jsonrpc":"2.0","method":"notifications/initialized"}`)
	return c
}

func (c *toolClient) send(method, params string) {
	c.calls++
	fmt.Fprintf(c.in, `{"jsonrpc":"2.0","id":%d,"method":%q,"params":%s}`+"\n", c.calls, method, params)
}

func (c *toolClient) receive(to any) {
	c.t.Helper()
	line, err := c.out.ReadBytes('\n')
	if err != nil || json.Unmarshal(line, to) != nil {
		c.t.Fatalf("the server sent %q: %v\n%s", line, err, c.log)
	}
	if c.longest = max(c.longest, len(line)); len(line) > 32_000 {
		c.t.Errorf("a message has %d bytes: %.200s", len(line), line)
	}
}

// toolAnswer has the fields of all tools that tests read.
type toolAnswer struct {
	t       *testing.T
	text    string
	isError bool

	Error, Next, Request, Job, State, Text string
	New                                    bool
	Counts                                 struct{ Targeted, Answered, Failed, Unreachable, Skipped int }
	Failures                               map[string]int
	TotalRows                              int `json:"total_rows"`
	NextOffset                             int `json:"next_offset"`
	Rows                                   []struct {
		Name, Status string
		Count        int
	}
}

func (c *toolClient) sendCall(tool, arguments string) {
	c.send("tools/call", fmt.Sprintf(`{"name":%q,"arguments":%s}`, tool, strings.ReplaceAll(arguments, "\n", " ")))
}

func (c *toolClient) receiveAnswer() *toolAnswer {
	c.t.Helper()
	var message struct {
		Error  any
		Result struct {
			IsError bool
			Content []struct{ Text string }
		}
	}
	c.receive(&message)
	if len(message.Result.Content) != 1 {
		c.t.Fatalf("the server sent %+v; want one text", message)
	}
	a := &toolAnswer{t: c.t, text: message.Result.Content[0].Text, isError: message.Result.IsError}
	noError(c.t, json.Unmarshal([]byte(a.text), a))
	return a
}

func (c *toolClient) try(tool, arguments string) *toolAnswer {
	c.t.Helper()
	c.sendCall(tool, arguments)
	return c.receiveAnswer()
}

// call wants an answer with some texts.
func (c *toolClient) call(tool, arguments string, texts ...string) *toolAnswer {
	c.t.Helper()
	a := c.try(tool, arguments)
	if a.isError {
		c.t.Fatalf("%s %s failed: %s", tool, arguments, a.text)
	}
	return a.has(texts...)
}

// awaitJob repeats the tool's longest wait until a job or request is over, as its answers advise. It wants some texts.
func (c *toolClient) awaitJob(id string, texts ...string) (a *toolAnswer) {
	c.t.Helper()
	wait.Within(c.t, 3*wait.Patience, "the job is over", func() bool {
		a = c.call("job", fmt.Sprintf(`{"id": %q, "wait": 40}`, id))
		return !strings.Contains(a.Next, `"wait"`)
	})
	return a.has(texts...)
}

// fails wants a tool error with a next step, and with some texts.
func (c *toolClient) fails(tool, arguments string, texts ...string) {
	c.t.Helper()
	if a := c.try(tool, arguments).has(texts...); !a.isError || a.Error == "" || a.Next == "" {
		c.t.Errorf("%s %s gave %s; want an error with a next step", tool, arguments, a.text)
	}
}

func (a *toolAnswer) has(texts ...string) *toolAnswer {
	a.t.Helper()
	for _, text := range texts {
		if !strings.Contains(a.text, text) {
			a.t.Errorf("no %q in %.3000s", text, a.text)
		}
	}
	return a
}
