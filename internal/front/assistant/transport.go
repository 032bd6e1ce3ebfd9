package assistant

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	"github.com/modelcontextprotocol/go-sdk/mcp"
)

// stdio is a transport that answers the requests of a script before it reports the end of the script's input.
type stdio struct {
	mcp.Connection
	in  io.Reader
	out io.Writer

	mu         sync.Mutex
	unanswered map[jsonrpc.ID]bool
	answered   chan struct{} // It has room for one signal, so Write never waits.
}

// lockedWriter keeps the lines of the SDK and those of a messageFilter apart.
type lockedWriter struct {
	mu  sync.Mutex
	out io.Writer
}

// Write implements io.Writer.
func (w *lockedWriter) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.out.Write(line)
}

// Close leaves the output open.
func (*lockedWriter) Close() error { return nil }

// Connect implements mcp.Transport.
func (t *stdio) Connect(ctx context.Context) (_ mcp.Connection, err error) {
	t.unanswered, t.answered = make(map[jsonrpc.ID]bool), make(chan struct{}, 1)
	out := &lockedWriter{out: t.out}
	lines := &mcp.IOTransport{Reader: io.NopCloser(newMessageFilter(t.in, out)), Writer: out, MaxLineLength: -1}
	t.Connection, err = lines.Connect(ctx)
	return t, err
}

// Read implements mcp.Connection.
func (t *stdio) Read(ctx context.Context) (jsonrpc.Message, error) {
	message, err := t.Connection.Read(ctx)
	if r, ok := message.(*jsonrpc.Request); ok && r.IsCall() && r.Method != "subscriptions/listen" { // That never ends.
		t.mu.Lock()
		t.unanswered[r.ID] = true
		t.mu.Unlock()
	}

	for errors.Is(err, io.EOF) && t.hasUnanswered() {
		select {
		case <-t.answered:
		case <-time.After(callLimit + time.Second):
			return nil, err
		case <-ctx.Done():
			return nil, err
		}
	}
	return message, err
}

func (t *stdio) hasUnanswered() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.unanswered) > 0
}

// Write implements mcp.Connection.
func (t *stdio) Write(ctx context.Context, message jsonrpc.Message) error {
	err := t.Connection.Write(ctx, message)
	if r, ok := message.(*jsonrpc.Response); ok {
		t.mu.Lock()
		delete(t.unanswered, r.ID)
		t.mu.Unlock()
		select {
		case t.answered <- struct{}{}:
		default:
		}
	}
	return err
}
