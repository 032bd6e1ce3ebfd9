package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"golang.org/x/sys/unix"
)

// AskYes returns nil if the user agrees. instead says what to do without a terminal.
func (a *App) AskYes(ctx context.Context, question, instead string) error {
	if !a.InTerm {
		return Usagef("nothing was done: cannot ask for confirmation without a terminal; %s", instead)
	}
	if err := a.Flush(); err != nil {
		return err
	}
	fmt.Fprint(a.Stderr, question, " [y/N] ")
	answer, err := ReadTyped(ctx, int(a.Stdin.Fd()), 16)
	if word := strings.ToLower(strings.TrimSpace(answer)); errors.Is(err, io.EOF) || err == nil && word != "y" &&
		word != "yes" {
		return errors.New("nothing was done")
	}
	return err
}

const MaxTyped = 100 // bytes of an answer

// ReadTerminal reads a typed line until ctx ends. The end of the input is not an error.
func ReadTerminal(ctx context.Context, fd int) (string, error) {
	line, err := ReadTyped(ctx, fd, MaxTyped)
	if errors.Is(err, io.EOF) {
		return line, nil
	}
	return line, err
}

// ReadTyped reads one line from fd, and nothing beyond it, until ctx ends. A line of more than most bytes
// is returned as empty. At the end of the input it returns the partial line and io.EOF. It polls the
// descriptor because a blocked read cannot be cancelled.
func ReadTyped(ctx context.Context, fd, most int) (string, error) {
	var line []byte
	for {
		if ctx.Err() != nil {
			return "", context.Cause(ctx)
		}
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 100)
		switch {
		case errors.Is(err, unix.EINTR) || err == nil && n == 0:
			continue
		case err != nil:
			return "", fmt.Errorf("read the answer: %w", err)
		}
		buf := make([]byte, 1)
		n, err = unix.Read(fd, buf)
		switch {
		case errors.Is(err, unix.EINTR), errors.Is(err, unix.EAGAIN):
			continue
		case err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, unix.EIO):
			return "", fmt.Errorf("read the answer: %w", err)
		case n <= 0:
			return string(line), io.EOF
		case buf[0] == '\n':
			if len(line) > most {
				line = nil
			}
			return string(line), nil
		case len(line) <= most:
			line = append(line, buf[0])
		}
	}
}
