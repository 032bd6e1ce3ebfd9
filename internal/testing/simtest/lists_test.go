package simtest

import (
	"fmt"
	"testing"
	"time"
)

// wantRows checks how many rows a list has, and whether it says that it is cut.
func (u *user) wantRows(line string, want int, isCut bool) {
	u.site.t.Helper()
	c := u.do(line + " -o jsonl")
	if got := len(decode[struct{}](c)); got != want {
		u.site.t.Errorf("%s has %d rows; want %d", line, got, want)
	}
	if !isCut {
		c.neverTells("dominion")
		return
	}
	for _, format := range []string{"text", "json", "jsonl", "csv"} {
		u.do(line+" -o "+format).tells(fmt.Sprintf("cut after %d ", want), "--limit 0")
	}
}

func TestListOfJobsOrRecordsIsCompleteOrSaysThatItIsCut(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		for range 52 {
			s.root.do("call m01 test.ping")
		}
		s.bubble.Pass(time.Second)
		for _, list := range []string{"job list", "audit list --action order"} {
			s.root.wantRows(list, 50, true)
			s.root.wantRows(list+" --limit 51", 51, true)
			s.root.wantRows(list+" --since 1d --limit 3", 3, true)
			for _, flags := range []string{"--limit 52", "--limit 0", "--since 1d", "--until now"} {
				s.root.wantRows(list+" "+flags, 52, false)
			}
		}
		s.root.wantRows("audit list --action order --from 0", 52, false)
	})
}

func TestListOfEventsIsCompleteOrSaysThatItIsCut(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		for _, name := range []string{"a", "b", "c"} {
			s.root.do("rule set * " + name + " --when true")
		}
		s.bubble.Pass(5 * time.Minute)
		s.root.wantRows("events --limit 2", 2, true)
		for _, flags := range []string{"--limit 3", "--limit 0", "--limit 20000", "--since 1d", "--open"} {
			s.root.wantRows("events "+flags, 3, false)
		}
	})
}

func TestFollowedAuditLogBeginsWithinItsLimit(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		s.root.do("call m01 test.echo first")
		s.root.do("call m01 test.echo second")
		cut := s.root.start("audit list --action order --follow --limit 1")
		whole := s.root.start("audit list --action order --follow --since 1h")
		s.bubble.Pass(time.Second)
		s.root.do("call m01 test.echo third")
		s.bubble.Pass(time.Second)
		cut.prints("second", "third").lacks("first").tells("cut after 1 record")
		whole.prints("first", "second", "third").neverTells("cut")
	})
}
