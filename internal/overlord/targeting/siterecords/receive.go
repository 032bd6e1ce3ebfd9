package siterecords

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/sys/await"
	"dominion/internal/wire/session"
)

// copyTime lets the news of an enrolment climb to the top, and the machine's record come down.
const copyTime = 5 * time.Second

var metaCopy = meta.NewKey[*directory.Records]("copy_above", meta.JSON, meta.Fail)

// received is the state of the copy from the parent.
type received struct {
	mu     sync.Mutex
	text   []byte          // text has the parts that have come.
	stored *directory.Copy // stored may be behind the copy in force.
	// isCurrent reports whether the parent has announced the stored version to this process.
	isCurrent atomic.Bool
}

func (k *Keeper) loadCopy(ctx context.Context) error {
	records, found, err := metaCopy.Get(ctx, k.Storage.DB)
	if !found || records == nil || err != nil {
		return err
	}
	if k.received.stored, err = directory.NewCopy(records, nil); err != nil {
		return fmt.Errorf("read the stored policy and labels from above: %w", err)
	}
	k.Directory.SetCopy(k.received.stored)
	return nil
}

// receiveLimits answers session.limits.
func (k *Keeper) receiveLimits(
	ctx context.Context, _ *session.Session, in session.LimitsArgs,
) (session.LimitsResult, error) {
	c, err := k.takeCopy(ctx, in)
	if err != nil {
		return session.LimitsResult{}, err
	}

	out := session.LimitsResult{TakesCopies: true}
	if c != nil {
		out.Version = c.Version
	}
	isCurrent := c != nil && c.Version == in.Version
	k.received.isCurrent.Store(isCurrent)
	if !in.SendsCopies {
		return out, k.access.ChangeStanding(ctx, func(s *access.Standing) { s.HasUnsupportedAbove = true })
	}
	if !isCurrent {
		return out, nil
	}
	err = k.access.ChangeStanding(ctx, func(s *access.Standing) {
		s.LacksCopy = false
		s.HasUnsupportedAbove = false
	})
	if err != nil {
		return session.LimitsResult{}, err
	}

	// Each level leaves the one above the time to pass its answer on.
	waiting, stop := context.WithTimeout(ctx, 2*confirmTime/3/time.Duration(len(c.Levels)))
	defer stop()
	_ = k.TakeBackUnlessHeld(waiting) // A task repeats it.
	for k.access.Revocations().Number() < in.Revocations && await.Sleep(waiting, 5*time.Millisecond) == nil {
		continue
	}
	out.Revocations = k.access.Revocations().Number()
	out.Unconfirmed = k.awaitSites(waiting, confirmTime, k.Directory.Now().ListSites())
	return out, nil
}

// takeCopy adds a part, puts a complete copy in force, and stores it. It returns the stored one, which may be nil.
func (k *Keeper) takeCopy(ctx context.Context, in session.LimitsArgs) (*directory.Copy, error) {
	r := &k.received
	r.mu.Lock()
	defer r.mu.Unlock()

	last := k.Directory.Last().Copy
	known := new(directory.Records)
	if last != nil {
		known = last.Records
	}
	if in.Part.Total > 0 && in.From == known.Version {
		next, err := r.addPartLocked(in.Part, known, last)
		if err != nil {
			return nil, err
		}
		if next != nil {
			k.Directory.SetCopy(next)
			_ = k.AllParts.ReviewWork(ctx, "") // It waits for nobody.
		}
	}
	err := k.storeCopyLocked(ctx)
	return r.stored, err
}

// addPartLocked returns the next copy if the part is the last one.
func (r *received) addPartLocked(
	part session.Part, known *directory.Records, last *directory.Copy,
) (*directory.Copy, error) {
	text, isWhole, err := appendPart(r.text, part)
	r.text = text
	if !isWhole {
		return nil, err
	}

	r.text = nil
	var page session.DirectoryResult
	if err := json.Unmarshal(text, &page); err != nil {
		return nil, call.Errorf(call.Invalid, "the copy is malformed: %v", err)
	}
	records, err := known.Apply([]session.DirectoryResult{page}, directory.MaxCopy)
	if err != nil {
		return nil, err
	}
	return directory.NewCopy(records, last)
}

// storeCopyLocked stores the copy in force. It audits one that changes more than adding machines, so that the machines
// witness it.
func (k *Keeper) storeCopyLocked(ctx context.Context) error {
	stored, c := k.received.stored, k.Directory.Last().Copy
	if c == stored {
		return nil
	}

	record := &auditpb.Record{Actor: "overlord/" + k.Parent.Name, Action: storage.ActionCopy, Subject: k.Config.Name}
	needsRecord := stored != nil && !c.Extends(stored.Records) && k.Storage.IsSound()
	err := k.Storage.DB.Update(store.Important(ctx), func(tx *store.Tx) (err error) {
		if needsRecord {
			_, err = tx.Audit(record)
		}
		return errors.Join(err, metaCopy.Set(ctx, tx, c.Records))
	})
	if err == nil {
		k.received.stored = c
	}
	return err
}

// AwaitCopy waits a moment for the records of those of some machines that have just enrolled.
func (k *Keeper) AwaitCopy(ctx context.Context, machines []string) {
	if k.Directory.Last().Copy == nil {
		return
	}
	ctx, stop := context.WithTimeout(ctx, copyTime)
	defer stop()
	for {
		d := k.Directory.Now()
		isAwaited := func(name string) bool { return d.AwaitsCopy(name) && d.Names.Has(name) }
		if !slices.ContainsFunc(machines, isAwaited) {
			return
		}
		if _, isConnected := k.Parent.Agent.Connected(); !isConnected || await.Sleep(ctx, 50*time.Millisecond) != nil {
			return
		}
	}
}

// answerCopy answers session.copy.
func (k *Keeper) answerCopy(_ context.Context, _ *session.Session, in session.PartArgs) (session.Part, error) {
	if c := k.Directory.Last().Copy; c != nil {
		return encodePart(c.Records, in.Offset)
	}
	return session.Part{}, nil
}
