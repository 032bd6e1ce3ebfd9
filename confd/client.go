package confd

import (
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	mrand "math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// The errors of a client. They may be wrapped with details.
var (
	ErrCallback       = errors.New("callback is required")
	ErrNoPeers        = errors.New("peer list is empty")
	ErrPeerAddress    = errors.New("peer address is invalid")
	ErrMixedFamilies  = errors.New("peers must be of the same address family")
	ErrCoverage       = errors.New("not enough candidates known to provide the desired coverage")
	ErrDuplicateRsalt = errors.New("request with this rsalt is outstanding")
	ErrType           = errors.New("invalid request type")
	ErrTooBig         = errors.New("request is too big")
	ErrClosed         = errors.New("client is closed")
)

// ErrNoRsalt is never returned, because SendRequest draws a missing rsalt. Programs that name it still compile.
var ErrNoRsalt = errors.New("request has no rsalt")

// maxWaiting is how many unread datagrams a client buffers; more wait in the socket.
const maxWaiting = 64

// ClientConfig configures a Client.
type ClientConfig struct {
	// Key signs requests and verifies replies. It is the whole key file, including its newline.
	Key []byte
	// Peers are the candidates' addresses, all IPv4 or all IPv6, no host names.
	// Required.
	Peers []string
	// Callback receives every reply and every expired request. SendRequest requires it; Query does not. It
	// runs on the goroutine that receives or expires, with no lock held, and may run concurrently.
	Callback Callback
	// Port of the peers; 0: that of ganeti-confd/udp in the services database, else 1814.
	Port int
	// Coverage is how many peers Query asks at first: 0: at most 6, -1: all.
	Coverage int
	// Log may be nil.
	Log *slog.Logger
	// Now is the clock; nil: time.Now.
	Now func() time.Time
}

// Client queries candidates and receives their answers. It is safe for concurrent use.
type Client struct {
	cfg  ClientConfig
	log  *slog.Logger
	conn *net.UDPConn
	raw  syscall.RawConn // of conn
	in   chan packet
	done chan struct{} // closed by Close
	wg   sync.WaitGroup

	moving atomic.Bool // read is moving a datagram from the socket to in

	mu       sync.Mutex
	closed   bool
	peers    []netip.Addr
	requests map[string]*outstanding
	queue    []outgoing
	signer   *signer
}

type packet struct {
	payload []byte
	from    netip.AddrPort
}

type outgoing struct {
	to      netip.Addr
	payload []byte
}

// outstanding is one request that waits for replies.
type outstanding struct {
	request  Request
	args     any
	expiry   time.Time
	sent     map[netip.Addr]bool
	received map[netip.Addr]bool
	changed  chan struct{} // closed when received grows, or the request ends
	callback Callback
	// anywhere accepts a reply from any address, because the rsalt identifies the peer.
	anywhere bool
}

// NewClient returns a client with an open socket. The caller closes it.
func NewClient(cfg ClientConfig) (*Client, error) {
	peers, err := parsePeers(cfg.Peers)
	if err != nil {
		return nil, err
	}
	if cfg.Port == 0 {
		cfg.Port = defaultPort()
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	network := "udp4"
	if peers[0].Is6() {
		network = "udp6"
	}
	conn, err := net.ListenUDP(network, nil)
	if err != nil {
		return nil, fmt.Errorf("open a socket for confd: %w", err)
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open a socket for confd: %w", err), conn.Close())
	}
	c := &Client{
		cfg: cfg, log: cfg.Log, conn: conn, raw: raw, in: make(chan packet, maxWaiting), done: make(chan struct{}),
		peers: peers, requests: make(map[string]*outstanding), signer: newSigner(cfg.Key),
	}
	if c.log == nil {
		c.log = slog.New(slog.DiscardHandler)
	}
	c.wg.Go(c.read)
	return c, nil
}

// defaultPort returns the port from the services database, or else DefaultPort.
func defaultPort() int {
	if p, err := net.LookupPort("udp", "ganeti-confd"); err == nil {
		return p
	}
	return DefaultPort
}

func parsePeers(list []string) ([]netip.Addr, error) {
	if len(list) == 0 {
		return nil, ErrNoPeers
	}
	peers := make([]netip.Addr, len(list))
	for i, s := range list {
		a, err := netip.ParseAddr(s)
		if err != nil {
			return nil, fmt.Errorf("%w: %q", ErrPeerAddress, s)
		}
		if peers[i] = a.Unmap(); peers[i].Is4() != peers[0].Is4() {
			return nil, fmt.Errorf("%w: %s and %s", ErrMixedFamilies, list[0], s)
		}
	}
	return peers, nil
}

// Close closes the socket, drops the outstanding requests, and waits for the client's goroutine. A pending
// WaitForReply reports a timeout.
func (c *Client) Close() error {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil
	}
	c.closed = true
	close(c.done)
	for salt := range c.requests {
		c.drop(salt)
	}
	c.mu.Unlock()
	err := c.conn.Close()
	c.wg.Wait()
	return err
}

// UpdatePeerList replaces the peers, by the rules of NewClient. They must have the socket's address
// family. Outstanding requests are not affected.
func (c *Client) UpdatePeerList(list []string) error {
	peers, err := parsePeers(list)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if peers[0].Is4() != c.peers[0].Is4() {
		return fmt.Errorf("%w: the client's socket uses a different address family than the new peers",
			ErrMixedFamilies)
	}
	c.peers = peers
	return nil
}

// NewRsalt returns a random UUID to use as a request's rsalt.
func NewRsalt() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	b[6], b[8] = b[6]&0x0f|0x40, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// SendRequest sends the same bytes to coverage randomly chosen peers; 0 means at most 6, and -1 all. args
// is passed to the callback. With async, nothing is sent until FlushSendQueue. If r.Rsalt is empty,
// SendRequest draws one and stores it there, for WaitForReply; clear it to send r again.
//
// It checks for ErrCallback, ErrCoverage, ErrDuplicateRsalt, ErrType and ErrTooBig, in this
// order. After these errors the request is not outstanding; after a send error it is.
func (c *Client) SendRequest(r *Request, args any, coverage int, async bool) error {
	if c.cfg.Callback == nil {
		return ErrCallback
	}
	c.mu.Lock()
	n, err := cover(coverage, len(c.peers))
	targets := slices.Clone(c.peers)
	c.mu.Unlock()
	if err != nil {
		return err
	}
	o := &outstanding{request: *r, args: args, callback: c.cfg.Callback}
	if r.Rsalt == "" {
		o.request.Rsalt = NewRsalt()
	}
	c.ExpireRequests()
	mrand.Shuffle(len(targets), func(i, j int) { targets[i], targets[j] = targets[j], targets[i] })
	if err := c.enqueue(o, targets[:n]); err != nil {
		return err
	}
	if r.Rsalt == "" {
		r.Rsalt = o.request.Rsalt
	}
	if async {
		return nil
	}
	return c.FlushSendQueue()
}

// cover returns the number of peers that a coverage means.
func cover(coverage, peers int) (int, error) {
	switch {
	case coverage == 0:
		return min(peers, DefaultCoverage), nil
	case coverage == -1:
		return peers, nil
	case coverage < -1 || coverage > peers:
		return 0, fmt.Errorf("%w: %d of %d", ErrCoverage, coverage, peers)
	}
	return coverage, nil
}

// enqueue registers a request and queues its datagrams.
func (c *Client) enqueue(o *outstanding, targets []netip.Addr) error {
	now := c.cfg.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	r := &o.request
	switch {
	case c.closed:
		return ErrClosed
	case c.requests[r.Rsalt] != nil:
		return fmt.Errorf("%w: %q", ErrDuplicateRsalt, r.Rsalt)
	case r.Type < 0 || r.Type >= types:
		return fmt.Errorf("%w: %d", ErrType, r.Type)
	}
	o.expiry, o.changed = now.Add(ExpireTimeout), make(chan struct{})
	o.sent, o.received = make(map[netip.Addr]bool), make(map[netip.Addr]bool)
	if err := c.pack(o, targets, now); err != nil {
		return err
	}
	c.requests[r.Rsalt] = o
	return nil
}

// pack queues a request's datagram for each of the targets.
func (c *Client) pack(o *outstanding, targets []netip.Addr, now time.Time) error {
	payload := c.signer.sealRequest(nil, o.request.message(nil), now)
	if len(payload) > MaxRequest {
		return fmt.Errorf("%w: %d bytes (the limit for a datagram is %d)", ErrTooBig, len(payload), MaxRequest)
	}
	for _, t := range targets {
		o.sent[t] = true
		c.queue = append(c.queue, outgoing{t, payload})
	}
	return nil
}

// FlushSendQueue sends the queued datagrams in order. It continues after a failure, and joins all errors.
func (c *Client) FlushSendQueue() error {
	c.mu.Lock()
	queue := c.queue
	c.queue = nil
	c.mu.Unlock()
	var errs []error
	for _, o := range queue {
		if _, err := c.conn.WriteToUDPAddrPort(o.payload, netip.AddrPortFrom(o.to, uint16(c.cfg.Port))); err != nil {
			errs = append(errs, fmt.Errorf("send to %s: %w", o.to, err))
		}
	}
	return errors.Join(errs...)
}

// ExpireRequests drops the overdue requests and notifies the callback.
func (c *Client) ExpireRequests() {
	now := c.cfg.Now()
	var gone []*outstanding
	c.mu.Lock()
	for salt, o := range c.requests {
		if !now.Before(o.expiry) {
			gone = append(gone, o)
			c.drop(salt)
		}
	}
	c.mu.Unlock()
	for _, o := range gone {
		o.callback(&Upcall{Salt: o.request.Rsalt, Kind: Expired, Request: o.request, Args: o.args, Client: c})
	}
}

// drop removes a request. The caller holds mu.
func (c *Client) drop(salt string) {
	close(c.requests[salt].changed)
	delete(c.requests, salt)
}

// HandleResponse processes a datagram from ip and port, and then expires overdue requests. It drops the
// datagram, with a debug log line, unless it is a correctly signed reply to an outstanding request from a
// peer that was asked. A peer counts once, after the callback has returned; the callback also gets its
// further replies.
func (c *Client) HandleResponse(payload []byte, ip netip.Addr, port uint16) {
	c.handle(payload, ip, port)
	c.ExpireRequests()
}

func (c *Client) handle(payload []byte, ip netip.Addr, port uint16) {
	ip = ip.Unmap()
	c.mu.Lock()
	reply, salt, err := parseReply(c.signer, payload)
	if err != nil {
		c.mu.Unlock()
		c.log.Debug("discarding broken package", "from", ip, "error", err)
		return
	}
	o := c.requests[salt]
	if o == nil || !o.anywhere && !o.sent[ip] {
		c.mu.Unlock()
		c.log.Debug("discarding a reply that matches no request", "from", ip, "rsalt", salt)
		return
	}
	c.mu.Unlock()
	o.callback(&Upcall{Salt: salt, Kind: Replied, Request: o.request, Reply: reply, ServerIP: ip, ServerPort: port, Args: o.args, Client: c})
	// Count the reply only now, so that a waiter can rely on the callback's effects.
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.requests[salt] == o && !o.received[ip] {
		o.received[ip] = true
		close(o.changed)
		o.changed = make(chan struct{})
	}
}

// NeededReplies returns the quorum: all of one or two peers, all but one of three or four, and otherwise a
// majority.
//
// So four peers need three replies and six need four, as in Ganeti's code, although the example in its documentation
// says two and three. With only half, both sides of a split network would have a quorum, and could name two masters.
func NeededReplies(peers int) int {
	switch {
	case peers < 3:
		return max(peers, 0)
	case peers < 5:
		return peers - 1
	}
	return peers/2 + 1
}

// WaitForReply receives datagrams until a quorum of the request's peers has replied. It returns whether it
// timed out, how many peers were sent the request, and how many replied; for an unknown or expired
// request, true, 0 and 0. It extends the request's expiry by timeout.
func (c *Client) WaitForReply(rsalt string, timeout time.Duration) (timedOut bool, sent, received int) {
	c.mu.Lock()
	if o := c.requests[rsalt]; o != nil {
		o.expiry = o.expiry.Add(timeout)
	}
	c.mu.Unlock()
	t := time.NewTimer(timeout)
	defer t.Stop()
	late, overdue := false, 0
	for {
		c.mu.Lock()
		o := c.requests[rsalt]
		if o == nil {
			c.mu.Unlock()
			return true, 0, 0
		}
		sent, received, changed := len(o.sent), len(o.received), o.changed
		c.mu.Unlock()
		if received >= NeededReplies(sent) {
			return false, sent, received
		}
		if late { // replies that have arrived still count
			if overdue++; overdue > maxOverdue || !c.receiveArrived() {
				return true, sent, received
			}
			continue
		}
		select {
		case p := <-c.in:
			c.HandleResponse(p.payload, p.from.Addr(), p.from.Port())
		case <-changed:
		case <-c.done:
		case <-t.C:
			late = true
		}
	}
}
