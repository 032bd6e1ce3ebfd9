package core

import (
	"context"
	"fmt"
	"slices"

	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
)

// AllMachines stands for the machines of work that is in force either everywhere or nowhere.
const AllMachines = "*"

// SignedWork is work that goes on for as long as its signer has the right to it, such as a schedule.
type SignedWork struct {
	What     string // What identifies it in a sentence, as in "the schedule trim".
	Signer   string
	Machines []string // Machines is sorted, and has those on which the signer has the right now.
	Advice   string   // Advice says how another operator takes it over.
	IsHidden bool     // IsHidden reports whether the caller may not read it.
}

// WatchSignedWork precedes a change that may take rights away. After the change, listStopped returns a sentence for
// each schedule or group of rules that has lost machines.
func (all PartList) WatchSignedWork(ctx context.Context) (listStopped func() []string) {
	before := all.listSignedWork(ctx)
	return func() []string { return describeStops(before, all.listSignedWork(ctx)) }
}

func (all PartList) listSignedWork(ctx context.Context) (list []SignedWork) {
	for i := range all {
		if hook := all[i].SignedWork; hook != nil {
			list = append(list, hook(ctx)...)
		}
	}
	return list
}

func describeStops(before, after []SignedWork) (texts []string) {
	hidden := 0
	for _, old := range before {
		at := slices.IndexFunc(after, func(w SignedWork) bool { return w.What == old.What && w.Signer == old.Signer })
		if at < 0 { // Another command has removed or replaced it.
			continue
		}

		lost := nameset.Subtract(old.Machines, after[at].Machines)
		switch {
		case len(lost) == 0:
		case old.IsHidden:
			hidden++
		case len(after[at].Machines) == 0:
			texts = append(texts, fmt.Sprintf("this stops %s, signed by %s; %s", old.What, old.Signer, old.Advice))
		default:
			texts = append(texts, fmt.Sprintf("this stops %s, signed by %s, on %s; %s", old.What, old.Signer,
				phrase.ReadableNames(lost), old.Advice))
		}
	}
	if hidden > 0 {
		texts = append(texts, fmt.Sprintf("this stops work that you may not read (%s); root on the overlord's host "+
			"can list it with: dominion status", phrase.Plural(hidden, "item")))
	}
	return texts
}
