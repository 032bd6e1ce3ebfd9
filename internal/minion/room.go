package minion

import (
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/internal/machine/event"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/events"
	"dominion/internal/minion/rules"
	"dominion/internal/sys/diskfree"
)

const (
	roomAhead = 1 << 20 // bytes, for the log and for the journal
	roomEvery = 20 * time.Second
	fullBelow = 64 << 10 // free bytes
	fullEvent = rules.OwnPrefix + "disk-full"
)

// reserveRoom preallocates blocks past the ends of the log and the journal, so that orders still run on a
// full disk. Unlike space that is freed on demand, no other process can take these blocks.
func (d *daemon) reserveRoom() {
	files := []string{agent.DirJournal.In("journal").Name}
	names, _ := d.dir.List(agent.DirLog.Name) // the log reports its own errors
	if names = slices.DeleteFunc(names, func(n string) bool { return !strings.HasSuffix(n, ".log") }); len(names) > 0 {
		files = append(files, agent.DirLog.In(slices.Max(names)).Name)
	}
	free, total, ok := diskfree.Of(d.cfg.State)
	if !ok {
		return
	}
	for _, name := range files {
		if err := diskfree.Reserve(filepath.Join(d.cfg.State, name), min(roomAhead, total/4)); err != nil {
			d.log.Debug("cannot reserve disk space", "file", name, "error", err)
		}
	}
	switch {
	case free < fullBelow:
		events.Report(d.agent, fullEvent, event.Critical,
			"the disk of "+d.cfg.State+" is full; orders can run only until the agent's reserved space is used up")
	case free > 4*fullBelow:
		events.Report(d.agent, fullEvent, event.OK, "the disk of "+d.cfg.State+" has free space again")
	}
}

// A thriftyLog is the agent's own log, which stops using the journal when the disk is nearly full. The journal can then
// no longer be compacted, and the copies of the records would use up its reserve.
type thriftyLog struct {
	*audit.FileLog
	state string
}

// AppendUnsynced syncs the record after all, if the disk is nearly full.
func (l thriftyLog) AppendUnsynced(r *auditpb.MinionRecord) error {
	free, _, ok := diskfree.Of(l.state)
	if !ok || free >= 2*roomAhead {
		return l.FileLog.AppendUnsynced(r)
	}
	_, err := l.Append(r)
	return err
}
