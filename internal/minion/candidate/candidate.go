// Package candidate is the part of an agent that keeps a replica of the cluster
// data and answers confd queries from it.
//
// An overlord announces a version by its signed header (cluster.Signed). The replica verifies the
// header, pulls the compressed document piece by piece, checks it against the header, parses it as the
// daemon would (confd.ParseConfig), writes it to disk and only then serves it. After a restart it
// serves the version on disk, without needing a session.
//
// Below the state directory:
//
//	cluster/header       the newest accepted header, as received; written last
//	cluster/data-DIGEST  the compressed document, named by its SHA-256
//	cluster/key-DIGEST   the HMAC key, named likewise
//
// The first accepted header binds the machine to its cluster and to the name of the overlord that
// signed it. If a newer version does not name the machine as a candidate, it drops data and key. It
// keeps the header, so that it still refuses older versions.
package candidate

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"dominion/confd"
	"dominion/internal/sys/await"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/cluster"
	"dominion/internal/wire/session"
)

// Off is the value of Options.Listen for a machine that answers no queries.
const Off = "off"

// settleTime is how long an announcement waits for the socket before it is answered.
const settleTime = 3 * time.Second

// Options configure a Candidate.
type Options struct {
	// Name of the machine, as headers name it. Required.
	Name string
	// Dir is the agent's state directory. Required.
	Dir *pki.Dir
	// Trust verifies overlords' certificates. Required.
	Trust *pki.Trust
	// Admit returns an error if an overlord, whose certificate the root signed, may not send cluster data
	// to this machine. Required.
	Admit func(id pki.Identity, leaf *x509.Certificate) error
	// Listen is the UDP address for queries, HOST:PORT, or Off. Required.
	Listen string
	// Now is the clock; nil: the system's.
	Now func() time.Time
	// Log may be nil.
	Log *slog.Logger
}

// Pull fetches a piece of a compressed document from the overlord that announced it: at most
// session.MaxClusterPiece bytes, starting at offset.
type Pull func(ctx context.Context, digest []byte, offset int64) ([]byte, error)

// Candidate is a machine's replica. Its methods are safe for concurrent use.
type Candidate struct {
	opt   Options
	log   *slog.Logger
	write func(name string, content []byte) error // Dir.WriteFile

	taking chan struct{} // capacity 1: held while an announcement is processed
	said   string        // the last logged refusal; guarded by taking
	swap   chan struct{} // capacity 1: signals Run that server has changed

	mu      sync.Mutex      // guards the fields below
	header  []byte          // the newest accepted; nil: none
	signed  *cluster.Signed // header, decoded
	broken  string          // why the files on disk are not served; empty: they are, or there are none
	server  *confd.Server   // nil: nothing to serve
	running bool            // Run is running
	bound   *confd.Server   // the server that has the socket
	address string          // of the socket
	deaf    string          // why the socket cannot be opened; empty: it is open, or was not tried
	turn    chan struct{}   // closed when bound, deaf or running change
}

// Open reads the files of an earlier process. Damage is only logged, because the overlord sends the data
// again. Nothing is served before Run.
func Open(opt Options) *Candidate {
	c := &Candidate{
		opt: opt, log: opt.Log, write: opt.Dir.WriteFile,
		taking: make(chan struct{}, 1), swap: make(chan struct{}, 1), turn: make(chan struct{}),
	}
	if c.log == nil {
		c.log = slog.New(slog.DiscardHandler)
	}
	if c.opt.Now == nil {
		c.opt.Now = time.Now
	}
	c.load()
	return c
}

// Holds reports whether the machine has cluster data, or the header of earlier data. Overlords ask such a
// machine for its version.
func (c *Candidate) Holds() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.signed != nil || c.broken != ""
}

// Take answers one session.MethodCluster, within ctx. When it returns, the announced version is on disk
// and served, or the result's Error says why not.
func (c *Candidate) Take(ctx context.Context, in session.ClusterArgs, pull Pull) session.ClusterResult {
	select {
	case c.taking <- struct{}{}:
		defer func() { <-c.taking }()
	case <-ctx.Done():
		return c.report(fmt.Errorf("another announcement is in progress: %w", context.Cause(ctx)))
	}
	var err error
	if len(in.Header) > 0 {
		err = c.take(ctx, in, pull)
		c.tell(err)
	}
	c.settle(ctx)
	return c.report(err)
}

// tell logs a refusal unless it repeats the last one. The caller holds c.taking.
func (c *Candidate) tell(err error) {
	said := c.said
	if c.said = ""; err != nil {
		c.said = err.Error()
	}
	if err != nil && c.said != said {
		c.log.Error("cluster data not accepted", "error", err)
	}
}

// report builds the answer to an overlord. A refusal takes precedence over local problems.
func (c *Candidate) report(err error) session.ClusterResult {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := session.ClusterResult{Header: c.header}
	if c.bound != nil && c.bound == c.server {
		r.Listen, r.Serving = c.address, c.server.Data() != nil
	}
	switch {
	case err != nil:
		r.Error = err.Error()
	case c.broken != "":
		r.Error = c.broken
	default:
		r.Error = c.deaf
	}
	return r
}

// take processes one announcement. The caller holds c.taking.
func (c *Candidate) take(ctx context.Context, in session.ClusterArgs, pull Pull) error {
	came, err := cluster.Verify(c.opt.Trust, in.Header, c.opt.Now())
	if err != nil {
		return err
	}
	if err := c.opt.Admit(pki.Identity{Role: pki.Overlord, Name: came.Signer}, came.Leaf); err != nil {
		return fmt.Errorf("cluster data signed by overlord/%s: %w", came.Signer, err)
	}
	have, whole := c.have()
	if err := checkSuccessor(have, came, c.path()); err != nil {
		return err
	}
	same := have != nil && have.Same(&came.Header) && whole
	switch {
	case !came.Candidate(c.opt.Name) && same:
		return c.refresh(in.Header, came)
	case !came.Candidate(c.opt.Name):
		return c.drop(in.Header, came)
	case c.opt.Listen == Off:
		return errors.New("this machine serves no confd queries: its configuration says confd: {listen: off}")
	case same:
		return c.refresh(in.Header, came)
	}
	if len(in.Key) > cluster.MaxKey || cluster.KeyDigest(in.Key) != came.KeyDigest {
		return fmt.Errorf("%w: the received key does not match the header", cluster.ErrSnapshot)
	}
	packed, err := fetch(ctx, &came.Header, pull)
	if err != nil {
		return fmt.Errorf("get serial %d of the cluster data: %w", came.Serial, err)
	}
	data, err := read(&came.Header, packed)
	if err != nil {
		return err
	}
	if err := c.keep(in.Header, came, packed, in.Key); err != nil {
		return fmt.Errorf("keep serial %d of the cluster data: %w", came.Serial, err)
	}
	c.use(in.Header, came, data, in.Key, have)
	return nil
}

// refresh stores a new signature of the current version, made after the overlord renewed its certificate.
func (c *Candidate) refresh(header []byte, came *cluster.Signed) error {
	c.mu.Lock()
	same := bytes.Equal(c.header, header)
	c.mu.Unlock()
	if same {
		return nil
	}
	if err := c.keepHeader(header); err != nil {
		return fmt.Errorf("keep the header of serial %d of the cluster data: %w", came.Serial, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.header, c.signed = header, came
	return nil
}

// have returns the newest header, and whether its data and key are intact.
func (c *Candidate) have() (have *cluster.Signed, whole bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.signed, c.broken == ""
}

// path returns the path of the header file, for error messages.
func (c *Candidate) path() string { return filepath.Join(c.opt.Dir.Path(), fileHeader) }

// checkSuccessor returns an error unless a header may follow the current one, or is the same again. It does not
// check the files on disk.
func checkSuccessor(have, came *cluster.Signed, file string) error {
	switch {
	case have == nil:
	case have.Cluster != came.Cluster:
		return fmt.Errorf("this machine keeps data of cluster %s and refuses those of cluster %s; to switch, stop its agent, remove %s and start it again",
			have.Cluster, came.Cluster, file)
	case have.Signer != came.Signer:
		return fmt.Errorf("this machine keeps cluster data signed by overlord/%s and refuses those signed by overlord/%s; to switch, stop its agent, remove %s and start it again",
			have.Signer, came.Signer, file)
	case came.Serial < have.Serial:
		return fmt.Errorf("serial %d of the cluster data is older than %d, which this machine has", came.Serial, have.Serial)
	case came.Serial == have.Serial && !have.Same(&came.Header):
		return fmt.Errorf("two versions of the cluster data have the serial %d; this machine keeps its own", came.Serial)
	}
	return nil
}

// use serves a version that is on the disk.
func (c *Candidate) use(header []byte, came *cluster.Signed, data *confd.Cluster, key []byte, before *cluster.Signed) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.header, c.signed, c.broken = header, came, ""
	if c.server != nil && before != nil && before.KeyDigest == came.KeyDigest {
		c.server.SetData(data)
	} else {
		c.setServer(c.newServer(key), data)
	}
	c.log.Info("cluster data accepted", "serial", came.Serial, "overlord", came.Signer, "nodes", data.Nodes(), "cluster", came.Cluster)
}

func (c *Candidate) newServer(key []byte) *confd.Server {
	return confd.NewServer(confd.ServerConfig{Key: key, Log: c.log, Now: c.opt.Now})
}

// setServer hands Run another server, or nil. The caller holds c.mu.
func (c *Candidate) setServer(s *confd.Server, data *confd.Cluster) {
	if s != nil && data != nil {
		s.SetData(data)
	}
	c.server, c.deaf = s, ""
	await.Notify(c.swap)
}

// drop accepts a header that does not name this machine, stops serving, and deletes data and key.
func (c *Candidate) drop(header []byte, came *cluster.Signed) error {
	if err := c.keepHeader(header); err != nil {
		return fmt.Errorf("keep the header of serial %d of the cluster data: %w", came.Serial, err)
	}
	c.mu.Lock()
	was := c.server != nil
	c.header, c.signed, c.broken = header, came, ""
	c.setServer(nil, nil)
	c.mu.Unlock()
	if was {
		c.log.Info("this machine is no longer a master candidate; dropped the cluster data and key", "serial",
			came.Serial, "overlord", came.Signer)
	}
	if err := c.clean(); err != nil {
		c.log.Error("cannot remove the cluster data and key from disk; will retry at the next start", "error", err)
	}
	return nil
}
