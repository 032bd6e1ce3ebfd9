package confddata

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/wire/session"
)

// A candidate may pull a version pieceBurst times at once, and then once per pieceEvery.
const (
	pieceBurst = 3
	pieceEvery = 10 * time.Second
)

// pieceMeter limits the bytes that a machine pulls of one version.
type pieceMeter struct {
	version *version
	bytes   *rate.Limiter
}

func (m *pieceMeter) allow(v *version, n int, now time.Time) bool {
	if m.version != v {
		*m = pieceMeter{v, rate.NewLimiter(rate.Every(pieceEvery)*rate.Limit(len(v.data)), pieceBurst*len(v.data))}
	}
	return m.bytes.AllowN(now, n)
}

// piece answers session.MethodClusterData with a piece of the current version. Only candidates may ask.
func (c *candidates) piece(name string, args []byte) (*session.ClusterDataResult, error) {
	var in session.ClusterDataArgs
	if err := json.Unmarshal(args, &in); err != nil {
		return nil, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	v := c.k.current()
	if v == nil || !slices.Contains(v.candidates, name) {
		return nil, call.Errorf(call.Denied, "%s is not a candidate", name)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.version != v {
		c.version, c.digest = v, sha256.Sum256(v.data)
	}
	size := int64(len(v.data))
	switch {
	case !bytes.Equal(in.Digest, c.digest[:]):
		return nil, call.Errorf(call.NotFound, "the requested cluster data is out of date; the current serial is %d",
			v.serial)
	case in.Offset < 0 || in.Offset >= size:
		return nil, call.Errorf(call.Invalid, "offset %d is outside the cluster data (%d bytes)", in.Offset, size)
	}
	b := v.data[in.Offset:min(in.Offset+session.MaxClusterPiece, size)]
	h := c.holders[name]
	if h == nil || !h.pieces.allow(v, len(b), time.Now()) {
		return nil, call.Errorf(call.Busy, "too many downloads of the cluster data; try again later")
	}
	return &session.ClusterDataResult{Data: b}, nil
}

// ServeData sends a candidate a piece of the data. It is exempt from the limit on machines' other
// requests, because there may be many pieces.
func (k *Keeper) ServeData(s *session.Session, id uint64, c *fleetpb.Call) {
	if !k.pulling.TryAcquire(1) {
		k.Reply(s, id, nil, call.Errorf(call.Busy, "too many candidates are downloading the cluster data at once"))
		return
	}
	k.Background.Go(func() {
		defer k.pulling.Release(1)
		out, err := k.candidates.piece(s.Peer().Name, c.Args)
		k.Reply(s, id, out, err)
	})
}
