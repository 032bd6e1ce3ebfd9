package jobs

import (
	"maps"
	"testing"
	"time"
)

func TestSuccessorCannotConfirmTimedOrdersOfItsPredecessor(t *testing.T) {
	t.Parallel()
	timed := &stop{open: map[string]string{"web1": "web1", "web2": "web2"}}
	timed.Starts = time.Now()
	untimed := &stop{open: map[string]string{"web1": "web1"}}
	table := stopTable{byJob: map[string]*stop{"timed": timed, "untimed": untimed}}
	table.markReplaced("web1")
	if want := map[string]string{"web1": formerPeer, "web2": "web2"}; !maps.Equal(timed.open, want) || !timed.dirty {
		t.Errorf("the timed order waits for %v, dirty %t; want %v, to be stored", timed.open, timed.dirty, want)
	}
	if untimed.open["web1"] != "web1" || untimed.dirty {
		t.Errorf("the order without a time waits for %v", untimed.open)
	}
}
