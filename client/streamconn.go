package client

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"

	"dominion/call"
	"dominion/internal/wire/dial"
	"dominion/internal/wire/stream"
)

// dialCarrier opens a new connection to the overlord, which closes when life ends.
func (c *Conn) dialCarrier(life context.Context) (io.ReadWriteCloser, error) {
	conn, err := c.dialHTTP1(life)
	if err != nil {
		return nil, fmt.Errorf("connect to the overlord at %s: %w", c.where, err)
	}
	context.AfterFunc(life, func() { conn.Close() })
	return conn, nil
}

// upgradeConn turns a connection to the overlord into the carrier of a job's stream, and sends its first bytes.
func (c *Conn) upgradeConn(ctx context.Context, conn io.ReadWriteCloser, request streamRequest) (upgraded, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.base+stream.Path+request.job.String(), nil)
	if err != nil {
		return upgraded{}, fmt.Errorf("request the stream: %w", err)
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", stream.Protocol)
	if len(request.first) <= stream.MaxFirst {
		req.Header.Set(stream.FirstHeader, stream.EncodeFirst(request.first))
	}
	link, remote := conn.(*stream.Link)
	if remote {
		req.Header.Set(stream.HeartbeatHeader, "1")
	}

	var resp *http.Response
	answer := bufio.NewReader(io.LimitReader(conn, maxAnswer))
	if err = req.Write(conn); err == nil {
		resp, err = http.ReadResponse(answer, req)
	}
	if err != nil {
		return upgraded{}, fmt.Errorf("%w: %v", stream.ErrCut, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusSwitchingProtocols {
		return upgraded{}, c.refusalOf(resp)
	}

	if remote && resp.Header.Get(stream.HeartbeatHeader) == "1" {
		link.UseHeartbeats()
	}
	if resp.Header.Get(stream.FirstHeader) != "1" {
		if _, err := conn.Write(request.first); err != nil {
			return upgraded{}, fmt.Errorf("%w: %v", stream.ErrCut, err)
		}
	}
	ahead, _ := answer.Peek(answer.Buffered()) // These bytes of the machine have come with the answer.
	return upgraded{ReadWriteCloser: stream.Prepend(ahead, conn), link: link}, nil
}

// dialLink opens a TLS connection for HTTP/1.1.
func dialLink(ctx context.Context, d dial.Dialer, addr string, cfg *tls.Config) (io.ReadWriteCloser, error) {
	conn, err := d.HTTP(ctx, addr, cfg, "http/1.1")
	if err != nil {
		return nil, err
	}
	return stream.NewLink(conn, conn.NetConn()), nil
}

// refusalOf returns the error in the answer to a request about a stream.
func (c *Conn) refusalOf(resp *http.Response) error {
	b, _ := io.ReadAll(io.LimitReader(resp.Body, maxAnswer)) // a part of the text is enough
	var e struct {
		Code   call.Code `json:"code"`
		Detail string    `json:"detail"`
	}
	if json.Unmarshal(b, &e) != nil || e.Code == call.OK {
		return call.Errorf(call.Denied, "the overlord at %s returned %s: %.300s",
			c.where, resp.Status, strings.TrimSpace(string(b)))
	}
	return &call.Error{Code: e.Code, Detail: e.Detail}
}
