package presence

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/store"
	"dominion/target"
)

// leave makes machines known whose sessions ended so long ago.
func (s *scene) leave(ago time.Duration, names ...string) {
	seen := time.Now().Add(-ago)
	for _, name := range names {
		s.Fleet.Enrolled(name)
		s.Fleet.Restore([]store.Minion{{Name: name, LastSeen: seen, Away: "agent stopped"}}, 0, nil)
	}
}

func (s *scene) wantRaised(when, want string) (texts string) {
	s.t.Helper()
	s.must(s.Raise(s.t.Context()))
	return s.wantEvents(when, want)
}

func TestAwayEventFollowsItsMachinesUntilAllAreBackOrRemoved(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.after = 30 * time.Minute
	s.leave(40*time.Minute, "web1", "web2", "web3")
	s.join("db1", 0)
	s.wantRaised("three are away", "critical web[1,2,3]")
	s.wantRaised("nothing has changed", "")
	s.join("web1", 0)
	s.wantRaised("one has just returned", "")
	s.join("web1", 3*time.Minute)
	got := s.wantRaised("the others do not follow", "ok web1, critical web[2,3]")
	if !strings.HasPrefix(got, "back: web1") {
		t.Errorf("the events say %q", got)
	}
	s.Fleet.Forget("web2")
	s.join("web3", 0)
	if got := s.wantRaised("none is away", "ok web[2,3]"); got != "back: web3; removed: web2" {
		t.Errorf("the event says %q", got)
	}
	s.wantRaised("all is told", "")
}

func TestAwayEventIsRaisedAgainAfterAFaultOfTheStore(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.leave(time.Hour, "web1")
	s.faults.Sweep(t, "(*Watcher).Raise", func() error { return s.Raise(t.Context()) })
	s.wantEvents("after the faults", "critical web1")
}

func TestAbsenceCountsOnlyFromTheStartOfTheOverlord(t *testing.T) {
	t.Parallel()
	for name, ago := range map[string]time.Duration{"left long ago": 48 * time.Hour, "left in the future": -time.Hour} {
		s := newScene(t)
		s.leave(ago, "web1")
		s.began = time.Now()
		s.wantRaised(name+", at the start", "")
		s.began = s.began.Add(-s.after)
		s.wantRaised(name+", later", "critical web1")
	}
}

func TestAwayEventOfASubOverlordMentionsItsMachines(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.leave(time.Hour, "dc1")
	s.Fleet.EnrolledSub("dc1")
	if got := s.wantRaised("it is away", "critical dc1"); !strings.Contains(got, "its machines are unreachable") {
		t.Errorf("the event says %q", got)
	}
}

func TestSessionDoesNotCloseTheEventOfAClone(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.join("web1", time.Hour)
	s.Fleet.AddTwin("web1", "key", "two machines")
	s.wantRaised("it is cloned", "critical web1")
	s.wantRaised("it is still cloned", "")
}

func TestReturnOfManyMachinesIsToldInEventsThatAParentAccepts(t *testing.T) {
	t.Parallel()
	for _, count := range []int{0, 2000} {
		var names, told []string
		for i := range count {
			names = append(names, fmt.Sprintf("h%x", sha256.Sum256(fmt.Append(nil, i)))[:20])
		}
		slices.Sort(names)
		for _, e := range returnEvents(store.Event{}, names[:count/2], names[count/2:], time.Now()) {
			some, err := target.Unfold(e.Machines)
			if told = append(told, some...); err != nil || len(e.Machines) > event.MaxMachines {
				t.Errorf("an event has %d bytes of names: %v", len(e.Machines), err)
			}
		}
		if slices.Sort(told); !slices.Equal(told, names) {
			t.Errorf("the events name %d of %d machines", len(told), count)
		}
	}
}
