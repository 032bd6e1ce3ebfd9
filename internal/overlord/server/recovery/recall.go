package recovery

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/delivery"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/wire/session"
)

// recallTime is how long recover waits for the connected machines to answer.
const recallTime = 3 * time.Second

// newRecaller asks each machine for its notes and its running steps: during a hold, and once more after it.
func (sv *Service) newRecaller() *delivery.Sender {
	return delivery.New(sv.Core, delivery.Kind{
		Method: session.MethodChanges, Subject: "restore", Version: sv.findRecentRestore,
		Prepare: sv.prepareRecall, PrepareInHold: sv.prepareRecall,
	})
}

func (sv *Service) prepareRecall(context.Context) (delivery.Compose, error) {
	question := delivery.NewMessage(session.ChangesArgs{Recall: true})
	question.Digest = sha256.Sum256(fmt.Append(nil, sv.findRecentRestore()))

	return func(s *session.Session) *delivery.Message {
		m := *question
		m.Receive = func(answer []byte) (delivery.Outcome, error) {
			return delivery.Confirmed, sv.takeRecalled(s, answer)
		}
		return &m
	}, nil
}

func (sv *Service) takeRecalled(s *session.Session, answer []byte) error {
	var got session.ChangesResult
	if err := json.Unmarshal(answer, &got); err != nil {
		return call.Errorf(call.Invalid, "cannot parse the response to %s: %v", session.MethodChanges, err)
	}
	sv.stopDoubtedSteps(s, got.Steps)

	sv.mu.Lock()
	defer sv.mu.Unlock()
	for _, note := range session.LimitChanges(got.Kept) {
		if c, err := sv.Storage.Changes.OpenNote(note); err == nil { // The others belong to other overlords.
			sv.recalled[string(c.Hash)] = c
		}
	}
	return nil
}

// listLost returns the changes that machines remember and the store lacks, oldest first.
func (sv *Service) listLost(ctx context.Context) (lost []storage.Change, _ error) {
	waiting, stop := context.WithTimeout(ctx, recallTime)
	defer stop()
	_ = sv.recaller.Await(waiting) // Several machines have each note, and status names one that stays silent.

	sv.mu.Lock()
	recalled := slices.SortedFunc(maps.Values(sv.recalled), func(a, b storage.Change) int {
		return cmp.Or(cmp.Compare(a.TimeMs, b.TimeMs), cmp.Compare(a.Index, b.Index))
	})
	sv.mu.Unlock()

	for _, c := range recalled {
		isLost, err := sv.Storage.HasLost(ctx, c)
		if err != nil {
			return nil, err
		}
		if isLost {
			lost = append(lost, c)
		}
	}
	return lost, nil
}

// listCutKinds returns the kinds of change of which machines may have forgotten some, or "all". A machine forgets its
// oldest notes first, so it has forgotten a lost change only if later ones have filled a limit.
func listCutKinds(lost []storage.Change) (kinds []string) {
	if len(lost) >= session.MaxChanges {
		return []string{"all"}
	}

	counts := make(map[string]int)
	for _, c := range lost {
		counts[c.Kind()]++
		if counts[c.Kind()] == session.MaxChangesPerAction {
			kinds = append(kinds, c.Kind())
		}
	}
	return kinds
}
