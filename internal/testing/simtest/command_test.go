package simtest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// command is one command line, with checks of its outcome.
type command struct {
	t        *testing.T
	line     string
	out, err output

	done   chan struct{} // done is closed when status and took are set.
	status int
	took   time.Duration
}

// String implements fmt.Stringer.
func (c *command) String() string {
	return fmt.Sprintf("%s\nstdout: %s\nstderr: %s", c.line, &c.out, &c.err)
}

// wait returns when the command has ended, and the fleet has done all that follows at once.
func (c *command) wait() *command {
	c.t.Helper()
	<-c.done
	synctest.Wait()
	if c.took >= hang {
		c.t.Fatalf("no end within %s: %s", hang, c)
	}
	return c
}

// exits waits for the end, and wants an exit status.
func (c *command) exits(status int) *command {
	c.t.Helper()
	if c.wait().status != status {
		c.t.Fatalf("exit status %d after %s; want %d: %s", c.status, c.took, status, c)
	}
	return c
}

// exitsAsStop waits for the end of a stop, and wants status 3 if it names work that may run, or else 0.
func (c *command) exitsAsStop() *command {
	c.t.Helper()
	if strings.Contains(c.wait().out.String(), "MAY RUN") {
		return c.exits(3)
	}
	return c.exits(0)
}

// within waits for the end, and wants it no later than a second after a timeout.
func (c *command) within(timeout time.Duration) *command {
	c.t.Helper()
	if c.wait().took > timeout+time.Second {
		c.t.Errorf("it took %s; want %s: %s", c.took, timeout, c)
	}
	return c
}

// prints wants texts on standard output.
func (c *command) prints(texts ...string) *command {
	c.t.Helper()
	return c.checkTexts(&c.out, texts, true, "stdout lacks")
}

// lacks wants none of the texts on standard output.
func (c *command) lacks(texts ...string) *command {
	c.t.Helper()
	return c.checkTexts(&c.out, texts, false, "stdout has")
}

// tells wants texts on standard error.
func (c *command) tells(texts ...string) *command {
	c.t.Helper()
	return c.checkTexts(&c.err, texts, true, "stderr lacks")
}

// neverTells wants none of the texts on standard error.
func (c *command) neverTells(texts ...string) *command {
	c.t.Helper()
	return c.checkTexts(&c.err, texts, false, "stderr has")
}

func (c *command) checkTexts(o *output, texts []string, want bool, complaint string) *command {
	c.t.Helper()
	for _, text := range texts {
		if strings.Contains(o.String(), text) != want {
			c.t.Errorf("%s %q: %s", complaint, text, c)
		}
	}
	return c
}

// silent wants nothing on standard output.
func (c *command) silent() *command {
	c.t.Helper()
	if c.out.String() != "" {
		c.t.Errorf("stdout is not empty: %s", c)
	}
	return c
}

// word returns standard output without the space around it.
func (c *command) word() string { return strings.TrimSpace(c.out.String()) }

// decode reads each JSON value of standard output.
func decode[T any](c *command) (values []T) {
	c.t.Helper()
	for decoder := json.NewDecoder(strings.NewReader(c.out.String())); decoder.More(); {
		var value T
		if err := decoder.Decode(&value); err != nil {
			c.t.Fatalf("%v: %s", err, c)
		}
		values = append(values, value)
	}
	return values
}

// row is one machine's result in JSON.
type row struct{ Machine, Status, Reason string }

type counts struct{ Targeted, Answered, Failed, Unreachable, Skipped int }

// account is a job in JSON.
type account struct {
	Counts  counts
	Results []row
}

// account reads the output of -o json. It wants one result for each machine, in this order, and counts that agree.
func (c *command) account(machines ...string) (a account) {
	c.t.Helper()
	if err := json.Unmarshal([]byte(c.out.String()), &a); err != nil {
		c.t.Fatalf("%v: %s", err, c)
	}

	var names []string
	n := make(map[string]int)
	for _, r := range a.Results {
		names = append(names, r.Machine)
		n[r.Status]++
	}
	want := counts{Answered: n["answered"], Failed: n["failed"], Unreachable: n["unreachable"], Skipped: n["skipped"]}
	want.Targeted = want.Answered + want.Failed + want.Unreachable + want.Skipped
	if a.Counts != want || !slices.Equal(names, machines) {
		c.t.Errorf("want results of %q, and the counts %+v: %s", machines, want, c)
	}
	return a
}

// lines reads the output of -o jsonl. It wants one line for each machine, in any order.
func (c *command) lines(machines ...string) map[string]row {
	c.t.Helper()
	var names []string
	rows := make(map[string]row)
	for _, r := range decode[row](c) {
		names = append(names, r.Machine)
		rows[r.Machine] = r
	}

	slices.Sort(names)
	hasEach := slices.Equal(names, slices.Sorted(slices.Values(machines)))
	if !hasEach || strings.Count(c.out.String(), "\n") != len(names) {
		c.t.Errorf("want one line for each of %q: %s", machines, c)
	}
	return rows
}

// output is what a command has written so far.
type output struct {
	mu   sync.Mutex
	text strings.Builder
}

// Write implements io.Writer.
func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(b)
}

// String implements fmt.Stringer.
func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}
