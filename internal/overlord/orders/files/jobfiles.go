package files

import (
	"context"
	"maps"
	"slices"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/internal/work/job"
	"dominion/target"
)

// maxReaders limits the names in the manifests of one order. A short range can stand for many.
const maxReaders = 10 * call.MaxMachines

// JobFiles are the files of one job, with the machines that may read them.
type JobFiles struct {
	Copies
	// readers has the sorted machines of each copy, or nil for a copy that all machines of the job get.
	readers [][]string
}

// BeginAll pins the files that the machines of an order will read, until Copies.End. It needs only the plan's order
// and spec.
func (sv *Service) BeginAll(ctx context.Context, p *job.Plan) (f JobFiles) {
	remotes := listRemotes(p)
	if len(remotes) == 0 {
		return f
	}

	signers := sv.openSection(findSigner(p.Signed.Cert))
	named := 0
	for _, remote := range remotes {
		d, err := blob.ParseDigest(remote.Digest)
		if err != nil || remote.Size < 0 || remote.Size > blob.MaxManifest {
			continue
		}
		readers, _ := target.Unfold(remote.Machines) // A malformed list has no machines.
		if remote.Machines != "" && len(readers) == 0 {
			continue
		}
		if named += len(readers); named > maxReaders {
			break
		}

		c := signers.pin(d, remote.Size)
		c.pinListed(ctx, p.Order.Job.String())
		f.Copies = append(f.Copies, c)
		f.readers = append(f.readers, readers)
	}
	return f
}

// pinListed pins the files that the manifest lists. If a sub-overlord lacks the manifest, its parent keeps them. A
// script is no manifest, and a machine's request reports any other error.
func (c *Copy) pinListed(ctx context.Context, order string) {
	adopts := c.b.isMigrating.Load()
	if adopts {
		c.b.Blobs.Adopt([]blob.Digest{c.manifest})
	}
	if !c.b.hasIntact(ctx, c.manifest) {
		return
	}
	if files, _ := c.load(ctx, order); adopts {
		c.b.Blobs.Adopt(slices.Collect(maps.Keys(files)))
	}
}

// ForMachine returns the copies that one machine of the job may read.
func (f JobFiles) ForMachine(name string) Copies {
	return f.selectCopies(func(readers []string) bool { return nameset.Contains(readers, name) })
}

// ForBranch returns the copies that a sub-overlord may read. isBelow reports whether a machine's call goes through it.
func (f JobFiles) ForBranch(isBelow func(machine string) bool) Copies {
	return f.selectCopies(func(readers []string) bool { return slices.ContainsFunc(readers, isBelow) })
}

// ForAll returns the copies that every machine of the job gets.
func (f JobFiles) ForAll() Copies {
	return f.selectCopies(func([]string) bool { return false })
}

func (f JobFiles) selectCopies(includes func(readers []string) bool) (some Copies) {
	for i, c := range f.Copies {
		if f.readers[i] == nil || includes(f.readers[i]) {
			some = append(some, c)
		}
	}
	return some
}
