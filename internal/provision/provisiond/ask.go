package provisiond

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/provision/wire"
	"dominion/internal/sys/await"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
)

// script is a script that arrived complete.
type script struct {
	text   []byte
	digest digest
	node   string // the overlord's name for this machine; may be empty
	server string // host:port of the server that sent it
	join   []byte // content of the file DOMINION_JOIN; state init
}

// fetch asks one server for the script, and in init also for the minion's join token.
func (l *link) fetch(ctx context.Context, server string, args []string) (*script, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, askTime, fmt.Errorf("no script received within %s", askTime))
	defer cancel()
	resp, err := l.post(ctx, server, wire.Path+"script",
		wire.Request{HWAddr: l.HWAddr, State: l.State, Args: args, Nonce: l.Nonce}, http.StatusOK)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	s, err := readScript(ctx, resp)
	if err != nil {
		return nil, err
	}
	s.server = server
	if l.State == stateInit {
		if s.join, err = l.askJoin(ctx, server); err != nil {
			return nil, fmt.Errorf("ask for a join token: %w", err)
		}
	}
	return s, nil
}

// readScript returns the script only if its length and digest match the headers.
func readScript(ctx context.Context, resp *http.Response) (*script, error) {
	switch n := resp.ContentLength; {
	case n < 0:
		return nil, fmt.Errorf("%w: the Content-Length header is missing", errNotWhole)
	case n > maxScript:
		return nil, fmt.Errorf("the script is too large: %d bytes (the limit is %d)", n, maxScript)
	}
	want, err := parseDigest(resp.Header.Get("Digest"))
	if err != nil {
		return nil, fmt.Errorf("%w: %v", errNotWhole, err)
	}
	text := make([]byte, resp.ContentLength)
	body := newStallReader(resp.Body)
	defer body.stop()
	n, err := io.ReadFull(body, text)
	if err != nil {
		return nil, fmt.Errorf("%w: %d of %d bytes: %v", errNotWhole, n, len(text), await.OrCause(ctx, err))
	}
	if digest(sha256.Sum256(text)) != want {
		return nil, fmt.Errorf("%w: the script's digest does not match", errNotWhole)
	}
	return &script{text: text, digest: want, node: truncate.Line(resp.Header.Get(wire.HeaderNode), maxDetail)}, nil
}

// askJoin asks for the join token, and returns the content of the file DOMINION_JOIN.
func (l *link) askJoin(ctx context.Context, server string) ([]byte, error) {
	resp, err := l.post(ctx, server, wire.Path+"join", wire.Request{HWAddr: l.HWAddr, Nonce: l.Nonce}, http.StatusOK)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body := newStallReader(resp.Body)
	defer body.stop()
	b, err := io.ReadAll(io.LimitReader(body, maxAnswer+1))
	if err != nil {
		return nil, await.OrCause(ctx, err)
	}
	j, err := parseJoin(b)
	if err != nil {
		return nil, err
	}
	return joinFile(j), nil
}

// errJoin is wrapped by every error about the answer with the join token.
var errJoin = errors.New("invalid response to the join request")

// parseJoin parses the answer with the join token, and checks that no value needs shell quoting.
func parseJoin(b []byte) (wire.Joining, error) {
	var j wire.Joining
	if len(b) > maxAnswer {
		return j, fmt.Errorf("%w: the response is larger than %d bytes", errJoin, maxAnswer)
	}
	if err := json.Unmarshal(b, &j); err != nil {
		return j, fmt.Errorf("%w: %v", errJoin, err)
	}
	if name, err := call.ParseName(j.Name); err != nil || name != j.Name {
		return j, fmt.Errorf("%w: %.80q is not a valid machine name", errJoin, j.Name)
	}
	if err := pki.CheckPin(j.Pin); err != nil {
		return j, fmt.Errorf("%w: %v", errJoin, err)
	}
	if j.Roster != "" && pki.CheckPin(j.Roster) != nil {
		return j, fmt.Errorf("%w: %.80q is not a valid roster digest", errJoin, j.Roster)
	}
	if len(j.Token) > maxNonce || !plainWord(j.Token) {
		return j, fmt.Errorf("%w: the token is malformed", errJoin)
	}
	if len(j.Overlords) == 0 || len(j.Overlords) > maxServers {
		return j, fmt.Errorf("%w: unexpected number of overlords (%d)", errJoin, len(j.Overlords))
	}
	for _, o := range j.Overlords {
		if len(o) > 300 || !plainWord(o) || strings.Contains(o, ",") {
			return j, fmt.Errorf("%w: %.80q is not a valid address", errJoin, o)
		}
	}
	return j, nil
}

func joinFile(j wire.Joining) []byte {
	file := fmt.Appendf(nil, "DOMINION_NAME=%s\nDOMINION_PIN=%s\nDOMINION_OVERLORDS=%s\nDOMINION_TOKEN=%s\n",
		j.Name, j.Pin, strings.Join(j.Overlords, ","), j.Token)
	if j.Roster != "" {
		file = fmt.Appendf(file, "DOMINION_ROSTER=%s\n", j.Roster)
	}
	return file
}

// result reports the outcome of a script to the server that sent it.
func (l *link) result(ctx context.Context, s *script, r ran) error {
	ctx, cancel := context.WithTimeoutCause(ctx, 30*time.Second, errors.New("no answer within 30 s"))
	defer cancel()
	resp, err := l.post(ctx, s.server, wire.Path+"result", wire.Request{
		HWAddr: l.HWAddr, State: l.State, Nonce: l.Nonce, Digest: s.digest.String(),
		Exit: r.exit, TookMS: r.took.Milliseconds(), Detail: truncate.Line(r.detail, maxDetail),
	}, http.StatusNoContent)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// stallReader reads a body with an idle timeout.
type stallReader struct {
	r io.ReadCloser
	t *time.Timer
}

func newStallReader(r io.ReadCloser) *stallReader {
	return &stallReader{r: r, t: time.AfterFunc(idleTime, func() { _ = r.Close() })}
}

func (p *stallReader) Read(b []byte) (int, error) {
	n, err := p.r.Read(b)
	if !p.t.Reset(idleTime) && err != nil && !errors.Is(err, io.EOF) {
		err = fmt.Errorf("no data received for %s", idleTime)
	}
	return n, err
}

func (p *stallReader) stop() { p.t.Stop() }

// address adds port to a server that has none.
func address(server, port string) string {
	if _, _, err := net.SplitHostPort(server); err == nil {
		return server
	}
	return net.JoinHostPort(strings.Trim(server, "[]"), port)
}
