package console

import (
	"net/url"
	"testing"
	"time"

	"dominion/call"
)

func TestStagesOfAJobFillOnlyTheirOwnFields(t *testing.T) {
	form := url.Values{"method": {"test.ping"}}
	fillInStages("--canary 1,100% --method command.shell --confirm --during-maintenance --pause 1m", form)
	if got, want := form.Encode(), "canary=1%2C100%25&confirm=on&method=test.ping&pause=1m"; got != want {
		t.Errorf("the form is %s; want %s", got, want)
	}
}

func TestRememberedArgumentsKeepTheirMethod(t *testing.T) {
	var sent sentOrders
	job := call.NewJobID(time.Now())
	sent.remember(job, "file.stat", nil)
	form := url.Values{"method": {"file.remove"}}
	if sent.fillIn(job, form); form.Get("method") != "file.stat" {
		t.Errorf("the rerun has the method %s of the overlord's record; want file.stat", form.Get("method"))
	}
}
