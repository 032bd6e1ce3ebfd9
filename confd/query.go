package confd

import (
	"context"
	"fmt"
	"maps"
	mrand "math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

// Backoff for resending a request to a silent peer. It doubles from retryFirst up to retryLast.
const (
	retryFirst = 300 * time.Millisecond
	retryLast  = 2 * time.Second
)

// Result is the outcome of a query.
type Result struct {
	// Reply is the answer, with the highest serial that came with it. Its status
	// may be StatusError.
	Reply Reply
	// Agreed is how many peers gave this answer, Needed how many had to.
	Agreed, Needed int
	// Peers lists every peer that was asked, sorted by address.
	Peers []PeerReply
}

// PeerReply is one peer's reply.
type PeerReply struct {
	Peer netip.Addr
	// Replied reports whether the peer replied. Reply is its reply with the highest serial.
	Replied bool
	Reply   Reply
}

// String returns the peer's address and answer.
func (p PeerReply) String() string {
	if !p.Replied {
		return p.Peer.String() + ": no answer"
	}
	answer := string(p.Reply.Answer)
	if len(answer) > 80 {
		answer = answer[:77] + "..."
	}
	if p.Reply.Status != StatusOK {
		return fmt.Sprintf("%s: error %s", p.Peer, answer)
	}
	return fmt.Sprintf("%s: %s, serial %d", p.Peer, answer, p.Reply.Serial)
}

// NoQuorumError reports that too few peers gave the same answer, and lists each peer's reply.
type NoQuorumError struct {
	// Result holds the best answer: success before an error, then the highest serial, then the most peers.
	// Agreed is 0 if no peer answered.
	Result Result
}

func (e *NoQuorumError) Error() string {
	all := make([]string, len(e.Result.Peers))
	for i, p := range e.Result.Peers {
		all[i] = p.String()
	}
	return fmt.Sprintf("no quorum: %d of %d peers gave the same answer, %d are needed (%s)",
		e.Result.Agreed, len(e.Result.Peers), e.Result.Needed, strings.Join(all, "; "))
}

// Query asks ClientConfig.Coverage peers and returns the answer on which NeededReplies of that number
// agree, whatever its status. If several answers qualify, the highest serial wins. Equal answers may have
// different serials. Query retries silent peers, and asks others in their place.
//
// It returns once there is a quorum. It fails with a *NoQuorumError, which wraps nothing, once a quorum is
// impossible, ctx ends, or ExpireTimeout has passed. It ignores r.Rsalt: each peer gets its own, so that
// one peer's reply cannot be passed off as another's.
func (c *Client) Query(ctx context.Context, r Request) (Result, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, ExpireTimeout, context.DeadlineExceeded)
	defer cancel()
	c.mu.Lock()
	peers := slices.Clone(c.peers)
	c.mu.Unlock()
	mrand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
	peers = distinct(peers)
	n, err := cover(c.cfg.Coverage, len(peers))
	if err != nil {
		return Result{}, err
	}
	p := poll{
		c: c, request: r, waiting: peers, needed: NeededReplies(n),
		asked: make(map[netip.Addr]*asked), news: make(chan struct{}, 1),
	}
	defer p.end()
	if err := p.ask(n); err != nil {
		return Result{}, err
	}
	return p.run(ctx)
}

// distinct removes duplicates and keeps the order.
func distinct(list []netip.Addr) []netip.Addr {
	seen := make(map[netip.Addr]bool, len(list))
	return slices.DeleteFunc(list, func(a netip.Addr) bool {
		if seen[a] {
			return true
		}
		seen[a] = true
		return false
	})
}

// poll is one query in progress.
type poll struct {
	c       *Client
	request Request
	waiting []netip.Addr // candidates that were not asked yet
	needed  int
	news    chan struct{} // signals a new reply; capacity 1

	mu    sync.Mutex
	asked map[netip.Addr]*asked
}

// asked is the state of one queried peer.
type asked struct {
	rsalt string
	reply *Reply
	key   string // canonical form of the answer, for comparison
}

// ask asks n more peers.
func (p *poll) ask(n int) error {
	n = min(n, len(p.waiting))
	for _, a := range p.waiting[:n] {
		r := p.request
		r.Rsalt = NewRsalt()
		p.mu.Lock()
		p.asked[a] = &asked{rsalt: r.Rsalt}
		p.mu.Unlock()
		take := func(up *Upcall) { p.take(a, up) }
		if err := p.c.enqueue(&outstanding{request: r, callback: take, anywhere: true}, []netip.Addr{a}); err != nil {
			return err
		}
	}
	p.waiting = p.waiting[n:]
	p.flush()
	return nil
}

// flush sends the queue. A peer that cannot be sent to simply counts as silent.
func (p *poll) flush() {
	if err := p.c.FlushSendQueue(); err != nil {
		p.c.log.Debug("cannot send the query to all peers", "error", err)
	}
}

// take records a peer's reply, and keeps the first one with the highest serial. A multihomed peer may
// reply from another address.
func (p *poll) take(peer netip.Addr, up *Upcall) {
	if up.Kind != Replied {
		return
	}
	key := fmt.Sprintf("%d %s", up.Reply.Status, canonical(up.Reply.Answer))
	p.mu.Lock()
	if a := p.asked[peer]; a != nil && (a.reply == nil || up.Reply.Serial > a.reply.Serial) {
		a.reply, a.key = &up.Reply, key
	}
	p.mu.Unlock()
	select {
	case p.news <- struct{}{}:
	default:
	}
}

// run receives until the query is decided.
func (p *poll) run(ctx context.Context) (Result, error) {
	wait := retryFirst
	retry := time.NewTimer(wait)
	defer retry.Stop()
	for {
		res, decided := p.result()
		if decided {
			return verdict(res)
		}
		select {
		case d := <-p.c.in:
			p.c.HandleResponse(d.payload, d.from.Addr(), d.from.Port())
		case <-p.news:
		case <-retry.C:
			if res.Agreed >= res.Needed { // no newer answer has reached a quorum meanwhile
				return res, nil
			}
			p.retrySilent()
			wait = min(2*wait, retryLast)
			retry.Reset(wait)
		case <-ctx.Done():
			return verdict(res)
		case <-p.c.done:
			return res, ErrClosed
		}
	}
}

func verdict(res Result) (Result, error) {
	if res.Agreed < res.Needed {
		return res, &NoQuorumError{res}
	}
	return res, nil
}

// retrySilent retries the silent peers, and asks as many new ones.
func (p *poll) retrySilent() {
	var silent []netip.Addr
	p.mu.Lock()
	for addr, a := range p.asked {
		if a.reply == nil {
			silent = append(silent, addr)
		}
	}
	for _, addr := range silent {
		p.c.resend(p.asked[addr].rsalt)
	}
	p.mu.Unlock()
	more := len(silent)
	if more == 0 { // all have answered, and disagree
		more = len(p.waiting)
	}
	if err := p.ask(more); err != nil {
		p.c.log.Debug("cannot query additional candidates", "error", err)
	}
}

// resend queues an outstanding request again for all its peers.
func (c *Client) resend(rsalt string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if o := c.requests[rsalt]; o != nil {
		_ = c.pack(o, slices.Collect(maps.Keys(o.sent)), c.cfg.Now()) // it fit the first time
	}
}

// end drops the query's outstanding requests.
func (p *poll) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.c.mu.Lock()
	defer p.c.mu.Unlock()
	for _, a := range p.asked {
		if p.c.requests[a.rsalt] != nil {
			p.c.drop(a.rsalt)
		}
	}
}

// voters are the peers that gave one answer.
type voters struct {
	size  int
	reply Reply // the one with the highest serial
}

// result returns the current result, and whether it is final.
func (p *poll) result() (Result, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	res := Result{Needed: p.needed}
	byAnswer := make(map[string]*voters)
	silent := len(p.waiting)
	for addr, a := range p.asked {
		pr := PeerReply{Peer: addr, Replied: a.reply != nil}
		if a.reply == nil {
			silent++
		} else {
			pr.Reply = *a.reply
			g := byAnswer[a.key]
			if g == nil {
				g = &voters{reply: *a.reply}
				byAnswer[a.key] = g
			}
			if g.size++; a.reply.Serial > g.reply.Serial {
				g.reply = *a.reply
			}
		}
		res.Peers = append(res.Peers, pr)
	}
	slices.SortFunc(res.Peers, func(a, b PeerReply) int { return a.Peer.Compare(b.Peer) })
	best := p.best(byAnswer)
	if best == nil {
		return res, silent == 0
	}
	res.Reply, res.Agreed = best.reply, best.size
	// A better answer may still reach the quorum.
	hope := false
	for _, g := range byAnswer {
		if g != best && g.size < p.needed && g.size+silent >= p.needed && (best.size < p.needed || better(g, best)) {
			hope = true
		}
	}
	if best.size < p.needed {
		hope = hope || silent >= p.needed || best.size+silent >= p.needed
	}
	return res, !hope
}

// best returns the best answer that has a quorum, or the best of all if none has.
func (p *poll) best(byAnswer map[string]*voters) *voters {
	var best *voters
	for _, key := range slices.Sorted(maps.Keys(byAnswer)) {
		g := byAnswer[key]
		full, bestFull := g.size >= p.needed, best != nil && best.size >= p.needed
		if best == nil || full && !bestFull || full == bestFull && better(g, best) {
			best = g
		}
	}
	return best
}

// better ranks answers: success before an error, then by serial, then by the number of peers.
func better(a, b *voters) bool {
	if ok := a.reply.Status == StatusOK; ok != (b.reply.Status == StatusOK) {
		return ok
	}
	if a.reply.Serial != b.reply.Serial {
		return a.reply.Serial > b.reply.Serial
	}
	return a.size > b.size
}
