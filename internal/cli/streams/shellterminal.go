package streams

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/sys/await"
)

// eofEvery is the interval at which Ctrl-D is typed after the end of a piped input. Once is not enough: a
// terminal forgets it when a program changes the terminal's mode.
const eofEvery = 500 * time.Millisecond

// maxTypedAhead is the number of bytes that may wait for a program that reads none.
const maxTypedAhead = 16 << 20

// lastKeysTime is how long the keys before the escape have to be sent.
const lastKeysTime = 100 * time.Millisecond

var errEscaped = errors.New("you have closed the terminal")

// terminalSize returns the size of the user's terminal, or zeros.
func terminalSize(a *cli.App) (columns, rows uint16) {
	for _, f := range []*os.File{a.Stdin, os.Stdout} {
		if w, h, err := term.GetSize(int(f.Fd())); err == nil {
			return uint16(w), uint16(h)
		}
	}
	return 0, 0
}

// runTerminal joins the user's terminal to one on the machine, and returns the program's exit status.
func runTerminal(ctx context.Context, a *cli.App, cmd *cobra.Command, o Order, args any) (int, error) {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT) // so that the terminal is restored
	defer stop()
	defer jobview.SurviveBrokenPipes()()
	resized := make(chan os.Signal, 1)
	signal.Notify(resized, syscall.SIGWINCH)
	defer signal.Stop(resized)
	conn, err := a.Dial(ctx)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	opt := client.StreamOptions{Terminal: a.Stdin}
	opt.Columns, opt.Rows = terminalSize(a)
	s, err := openStream(ctx, a, cmd, conn, o, args, opt)
	if err != nil {
		return 0, err
	}
	defer s.Close()
	if s.Recorded {
		a.Note("%s: %s records this terminal; to replay it: dominion job replay %s",
			cmd.CommandPath(), s.Machine, s.Job)
	}
	if a.InTerm {
		before, err := term.MakeRaw(int(a.Stdin.Fd()))
		if err != nil {
			return 0, fmt.Errorf("prepare the terminal: %w", err)
		}
		defer term.Restore(int(a.Stdin.Fd()), before) //nolint:errcheck // it fails only if the terminal is gone
	}
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	context.AfterFunc(ctx, func() { s.Close() })
	go func() { end(sendKeys(ctx, a, s, end)) }() // it may be blocked on standard input until the program ends
	go sendSizes(ctx, a, s, resized)
	status := 0
	if _, err = io.Copy(flushWriter{a}, s); err == nil {
		status, err = s.Wait()
	}
	if err != nil && a.OutTerm {
		_ = a.Write([]byte("\r\n")) // the message needs a line of its own
		_ = a.Flush()
	}
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return status, err
}

func sendSizes(ctx context.Context, a *cli.App, s *client.Stream, resized <-chan os.Signal) {
	for {
		select {
		case <-resized:
			if columns, rows := terminalSize(a); columns > 0 {
				_ = s.Resize(columns, rows) // the stream's reader reports errors
			}
		case <-ctx.Done():
			return
		}
	}
}

// sendKeys sends standard input until ctx ends or the user types the escape. It calls end if it is blocked then.
func sendKeys(ctx context.Context, a *cli.App, s *client.Stream, end func(error)) error {
	var in io.Reader = a.Stdin
	if a.InTerm {
		in = readAhead(&escapeReader{from: a.Stdin}, end)
	}
	if err := copyInput(s, in); err != nil {
		return err
	}
	for range await.Ticks(ctx, eofEvery) {
		_, _ = s.Write([]byte{'\x04'}) // the stream's reader reports errors
	}
	return nil
}

// typedAhead holds the keys that the machine has not taken yet, so that an escape behind them is seen.
type typedAhead struct {
	changed *sync.Cond // Its lock covers the other fields.
	keys    bytes.Buffer
	err     error
}

// readAhead returns a reader of the same bytes as from. It calls escaped soon after the escape, even if nobody reads.
func readAhead(from io.Reader, escaped func(error)) *typedAhead {
	t := &typedAhead{changed: sync.NewCond(new(sync.Mutex))}
	go func() { // It may be blocked until the program ends.
		buf := make([]byte, 32<<10)
		for {
			n, err := from.Read(buf)
			if errors.Is(err, errEscaped) {
				time.AfterFunc(lastKeysTime, func() { escaped(err) })
			}
			if t.add(buf[:n], err); err != nil {
				return
			}
		}
	}()
	return t
}

func (t *typedAhead) add(keys []byte, err error) {
	t.changed.L.Lock()
	defer t.changed.L.Unlock()
	for t.keys.Len() >= maxTypedAhead {
		t.changed.Wait()
	}
	t.keys.Write(keys)
	t.err = err
	t.changed.Broadcast()
}

func (t *typedAhead) Read(p []byte) (int, error) {
	t.changed.L.Lock()
	defer t.changed.L.Unlock()
	for t.keys.Len() == 0 {
		if t.err != nil {
			return 0, t.err
		}
		t.changed.Wait()
	}
	t.changed.Broadcast()
	return t.keys.Read(p)
}

// escapeReader passes keys on, and returns errEscaped for "~." at the start of a line. "~~" there is one
// tilde.
type escapeReader struct {
	from    io.Reader
	midLine bool
	tilde   bool // a tilde at the start of a line is held back
}

// Read needs room for two bytes in p, because a tilde that was held back may come with the next key.
func (e *escapeReader) Read(p []byte) (int, error) {
	n, err := e.from.Read(p[1:])
	out := p[:0]
	for _, key := range p[1 : 1+n] {
		switch {
		case e.tilde && key == '.':
			return len(out), errEscaped
		case e.tilde && key != '~':
			out = append(out, '~')
		case !e.tilde && !e.midLine && key == '~':
			e.tilde = true
			continue
		}
		out = append(out, key)
		e.tilde, e.midLine = false, key != '\r' && key != '\n'
	}
	return len(out), err
}
