package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"dominion/internal/text/input"
	"dominion/internal/work/mistake"
)

// ReadInput reads a file of at most n bytes. The name "-" means standard input. It closes that unless it is a
// terminal, so that a second option cannot take it for empty, and no check takes it for unread.
func ReadInput(in io.Reader, name string, n int) ([]byte, error) {
	if name == "-" || name == "/dev/stdin" {
		if f, ok := in.(*os.File); ok && !term.IsTerminal(int(f.Fd())) {
			defer f.Close()
		}
		return ReadLimited(in, n)
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return ReadLimited(f, n)
}

// ReadCommandInput is ReadInput for the standard input of a remote command, which travels in the signed order.
func ReadCommandInput(in io.Reader, name string) ([]byte, error) {
	const most = 400 << 10 // bytes
	content, err := ReadInput(in, name, most)
	if errors.As(err, new(tooLargeError)) {
		return nil, errors.New("more than 400 KiB; send it as a file with dominion copy, and let the command read that")
	}
	return content, err
}

// ReportEmptyInput reports the content of a file or a pipe that is empty, as after a producer has failed.
func ReportEmptyInput(ctx context.Context, option, name string, content []byte) {
	if name == "-" {
		name = "standard input"
	}
	if len(content) == 0 && name != os.DevNull {
		mistake.Report(ctx, option+": "+name+" is empty; check the command that makes it, or name "+os.DevNull)
	}
}

// ReadText is ReadInput for text that people write, with any byte-order mark and line ends.
func ReadText(in io.Reader, name string, n int) ([]byte, error) {
	b, err := ReadInput(in, name, n)
	if err != nil {
		return nil, err
	}
	return input.Text(b)
}

// ReadVerbatim is ReadText for scripts and secrets, whose line ends and other bytes must stay.
func ReadVerbatim(in io.Reader, name string, n int) ([]byte, error) {
	b, err := ReadInput(in, name, n)
	if err != nil {
		return nil, err
	}
	return input.Decode(b)
}

// ReadLimited reads all of r. It fails if r has more than n bytes.
func ReadLimited(r io.Reader, n int) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, int64(n)+1))
	if err != nil {
		return nil, err
	}
	if len(b) > n {
		return nil, tooLargeError(n)
	}
	return b, nil
}

// tooLargeError is the limit that some input has exceeded.
type tooLargeError int

func (e tooLargeError) Error() string { return fmt.Sprintf("more than %d bytes", int(e)) }

const maxToken = 4096 // bytes of a token file

// ReadToken returns the token from --token-file or DOMINION_TOKEN, or "" if neither is set. A token is
// never an argument, because other users could see it.
func (a *App) ReadToken(file string) (string, error) { return a.ReadTokenOf(file, maxToken) }

// ReadTokenOf is ReadToken with another limit for the size.
func (a *App) ReadTokenOf(file string, maxBytes int) (string, error) {
	if file == "" {
		return strings.TrimSpace(a.Getenv("DOMINION_TOKEN")), nil
	}
	b, err := ReadText(a.Stdin, file, maxBytes)
	if err != nil {
		return "", Usagef("--token-file %s: %v", file, err)
	}
	token := strings.TrimSpace(string(b))
	if token == "" {
		return "", Usagef("--token-file %s: the file is empty", file)
	}
	return token, nil
}
