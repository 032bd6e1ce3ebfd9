package provisioning

import (
	"context"
	"io/fs"
	"maps"
	"path"
	"time"

	"dominion/blob"
	"dominion/internal/provision"
	"dominion/internal/store"
	"dominion/internal/store/meta"
)

const (
	pinEvery  = time.Minute // The capsules of the nodes are read again after this time.
	smallFile = 1 << 20     // A file of at most so many bytes is never evicted.
)

// servedFiles has the parent's answers with which nodes boot while it is unreachable, by the file's name.
type servedFiles map[string]servedFile

type servedFile struct {
	Exists bool     `json:"exists,omitzero"`
	Size   int64    `json:"size,omitzero"`
	Sum    [32]byte `json:"sum,omitzero"`
}

var metaServed = meta.NewKey[servedFiles]("served_above", meta.JSON, meta.Warn)

// findServed returns the last answer about a file, or else the error.
func (a *parentFiles) findServed(name string, unreachable error) (info provision.FileInfo, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch f, isKnown := a.served[name]; {
	case !isKnown || !a.canServe(f):
		return info, unreachable
	case !f.Exists:
		return info, fs.ErrNotExist
	default:
		return provision.FileInfo{Size: f.Size, Sum: f.Sum}, nil
	}
}

// canServe reports whether an answer needs no content that is missing here.
func (a *parentFiles) canServe(f servedFile) bool {
	_, isHere := a.ns.files.Blobs.Has(f.Sum)
	return isHere || f.Size == 0
}

// listServed returns the served files, with the newer answers whose content has arrived. The two files of a pair change
// together. Strangers can make up names, so their missing files count only in a folder that a node has used.
func (a *parentFiles) listServed() servedFiles {
	a.mu.Lock()
	defer a.mu.Unlock()
	complete, isUsed := make(servedFiles), make(map[string]bool)
	for name, reply := range a.known {
		var f servedFile
		if r := reply.remote; r != nil {
			f = servedFile{true, r.Size, r.Sum}
		}
		if !reply.until.IsZero() && a.canServe(f) {
			complete[name] = f
		}
		if reply.isForNode || f.Exists {
			isUsed[path.Dir(name)] = true
		}
	}

	next := maps.Collect(maps.All(a.served))
	for name, f := range complete {
		partner := provision.BootPartner(name)
		if _, isComplete := complete[partner]; a.known[partner] != nil && !isComplete {
			continue
		}
		hasRoom := len(next) < maxAbove || f.Exists
		if _, isServed := next[name]; isServed || isUsed[path.Dir(name)] && hasRoom {
			next[name] = f
		}
	}
	return next
}

// keepServed stores the served files, and pins them.
func (a *parentFiles) keepServed(ctx context.Context) error {
	db, next := a.ns.Storage.DB, a.listServed()
	if !maps.Equal(next, a.served) {
		if err := db.Update(ctx, func(tx *store.Tx) error { return metaServed.Set(ctx, tx, next) }); err != nil {
			return err
		}
		a.mu.Lock()
		a.served, a.pinned = next, time.Time{}
		a.mu.Unlock()
	}
	return a.pinServed(ctx)
}

// pinServed protects the served files from eviction that the nodes need for their next boot.
func (a *parentFiles) pinServed(ctx context.Context) error {
	if len(a.served) == 0 || time.Since(a.pinned) < pinEvery {
		return nil
	}

	nodes, err := a.ns.Storage.DB.Nodes(ctx)
	if err != nil {
		return err
	}
	isNeeded := map[string]bool{"boot": true}
	for _, n := range nodes {
		isNeeded["vnfs/"+n.VNFS] = true
	}
	var digests []blob.Digest
	for name, f := range a.served {
		if isNeeded[path.Dir(name)] || f.Size <= smallFile {
			digests = append(digests, f.Sum)
		}
	}
	defer a.unpin()
	a.unpin, a.pinned = a.ns.files.Blobs.Pin(digests), time.Now()
	return nil
}
