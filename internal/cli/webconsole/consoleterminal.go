package webconsole

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"dominion/internal/cli"
	"dominion/internal/front/console"
	"dominion/internal/front/ui"
	"dominion/internal/sys/await"
	"dominion/internal/text/phrase"
)

const (
	// keyDelay is how long a question ignores keys: those were meant for something else.
	keyDelay = 500 * time.Millisecond
	// withdrawnPause follows a question that its page took back. A script could otherwise swap it for another while
	// the operator reaches for the key.
	withdrawnPause = 3 * time.Second
	questionLimit  = 5 * time.Minute
)

var (
	errDeclined  = errors.New("not confirmed in the terminal; nothing was sent")
	errWithdrawn = errors.New("no answer in the terminal; nothing was sent")
)

// consoleTerminal is where the operator confirms the actions of a console.
type consoleTerminal struct {
	a         *cli.App
	questions chan consoleQuestion
}

type consoleQuestion struct {
	console.Question
	withdrawn <-chan struct{}
	answer    chan error // It has room for the answer, since nobody may wait for it.
}

func (t *consoleTerminal) confirm(ctx context.Context, q console.Question) error {
	ctx, cancel := context.WithTimeout(ctx, questionLimit)
	defer cancel()
	asked := consoleQuestion{q, ctx.Done(), make(chan error, 1)}
	select {
	case t.questions <- asked:
		return <-asked.answer
	case <-ctx.Done():
		return errDeclined
	}
}

// serve reads the terminal until ctx ends. It asks the questions, and calls entered for each line between them.
func (t *consoleTerminal) serve(ctx context.Context, entered func() error) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case q := <-t.questions:
			err := t.ask(q)
			if q.answer <- err; errors.Is(err, errWithdrawn) {
				_ = await.Sleep(ctx, withdrawnPause) // The loop sees the end of ctx.
			}
		default:
		}
		switch key, err := t.readKey(); {
		case err != nil: // Ctrl-D must not end the console, and a terminal that is gone sends a signal.
			_ = await.Sleep(ctx, 100*time.Millisecond)
		case key == '\n':
			if err := entered(); err != nil {
				return err
			}
		}
	}
}

// inBackground reports whether the shell has the terminal, so that a read would stop this process.
func (t *consoleTerminal) inBackground() bool {
	group, err := unix.IoctlGetInt(int(t.a.Stdin.Fd()), unix.TIOCGPGRP)
	return err == nil && group != unix.Getpgrp()
}

// readKey returns one byte, or 0 if none comes within a moment.
func (t *consoleTerminal) readKey() (byte, error) {
	if t.inBackground() {
		return 0, io.EOF
	}
	fd := int(t.a.Stdin.Fd())
	n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 50)
	var key [1]byte
	if n > 0 {
		if n, err = unix.Read(fd, key[:]); n == 0 {
			return 0, io.EOF
		}
	}
	if errors.Is(err, unix.EINTR) || errors.Is(err, unix.EAGAIN) {
		return 0, nil
	}
	return key[0], err
}

// ask shows a question, and returns nil if the operator presses y. The summary comes last, so that a long command
// cannot push it off the screen.
func (t *consoleTerminal) ask(q consoleQuestion) error {
	if t.inBackground() {
		return errors.New("the console is running in the background and cannot ask for confirmation; bring it to " +
			"the foreground with fg")
	}
	fd, out := int(t.a.Stdin.Fd()), t.a.Stderr
	fmt.Fprintf(out, "\nThe browser requests this action:\n\n  %s\n\n", ui.EscapeLine(q.Command))
	if n := len(q.Command); n > 1000 {
		fmt.Fprintf(out, "That command is %s long, and may not fit on the screen.\n", phrase.Count(n, "byte"))
	}
	fmt.Fprintf(out, "Summary: %s\n", ui.Shorten(ui.EscapeLine(q.Summary), 500))
	modes, err := term.MakeRaw(fd)
	if err != nil {
		return fmt.Errorf("read the terminal: %w", err)
	}
	word := t.awaitAnswer(q)
	if err := term.Restore(fd, modes); err != nil {
		return fmt.Errorf("restore the terminal: %w", err)
	}
	switch fmt.Fprintln(out, word); word {
	case "yes":
		return nil
	case "withdrawn":
		return errWithdrawn
	}
	return errDeclined
}

// awaitAnswer returns "yes", "no" or "withdrawn".
func (t *consoleTerminal) awaitAnswer(q consoleQuestion) string {
	for quiet, prompted := time.Now(), false; ; {
		select {
		case <-q.withdrawn:
			return "withdrawn"
		default:
		}
		switch key, err := t.readKey(); {
		case err != nil:
			return "no"
		case !prompted && key != 0:
			quiet = time.Now()
		case !prompted && time.Since(quiet) >= keyDelay:
			fmt.Fprint(t.a.Stderr, "Press y to confirm, or any other key to refuse: ")
			prompted = true
		case key == 'y' || key == 'Y':
			return "yes"
		case key != 0:
			return "no"
		}
	}
}
