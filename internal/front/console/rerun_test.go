package console

import (
	"context"
	"net/url"
	"path"
	"strings"
	"testing"

	"dominion/client"
	"dominion/internal/testing/fleettest"
	"dominion/module"
)

func TestStagesOfAJobFillOnlyTheirOwnFields(t *testing.T) {
	form := url.Values{"method": {"test.ping"}}
	fillInStages("--canary 1,100% --method command.shell --confirm --during-maintenance --pause 1m", form)
	if got, want := form.Encode(), "canary=1%2C100%25&confirm=on&method=test.ping&pause=1m"; got != want {
		t.Errorf("the form is %s; want %s", got, want)
	}
}

func TestRerunFormKeepsTheCheckOfHealth(t *testing.T) {
	const flags = "--batch 1 --healthy-for 30s"
	form := url.Values{}
	fillInStages(flags, form)
	if rules, err := readStages(form); err != nil || rules.String() != flags {
		t.Errorf("the form %s gives %s, %v; want %s", form.Encode(), rules.String(), err, flags)
	}
}

func TestRememberedArgumentsKeepTheirMethod(t *testing.T) {
	var sent keptForms
	sent.remember("job", url.Values{"method": {"file.stat"}}, nil)
	kept, _ := sent.recall("job")
	form := url.Values{"method": {"file.remove"}}
	if kept.copyCall(form); form.Get("method") != "file.stat" {
		t.Errorf("the rerun has the method %s of the overlord's record; want file.stat", form.Get("method"))
	}
}

func TestRerunOfADryRunSaysSo(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 1)
	v := startConsole(t, Options{Conn: f.Conn, Confirm: func(context.Context, Question) error { return nil }})
	const form = "target=m01&method=file.write&arg.content=x&seen=m01&do=dry-run&arg.path="
	v.post("/order", form+path.Join(t.TempDir(), "no/f"))
	jobs, err := f.Conn.Jobs(t.Context(), client.JobFilter{Limit: 1})
	if err != nil || len(jobs) != 1 {
		t.Fatalf("the jobs are %v, %v", jobs, err)
	}
	v.await("/jobs/"+jobs[0].ID.String(), "Run again")
	if _, page := v.get("/order?rerun=" + jobs[0].ID.String()); !strings.Contains(page, "That job was a dry run") {
		t.Errorf("the page does not say that the job was a dry run:\n%s", page)
	}
}

func TestRerunWithoutAnArgumentIsRefused(t *testing.T) {
	t.Parallel()
	confirm := func(context.Context, Question) error { return nil }
	v := startConsole(t, Options{Conn: fleettest.New(t, 1).Conn, Confirm: confirm})
	const form = "target=m01&method=command.shell&arg.script=false&seen=m01&do=send"
	job, _ := v.post("/order", form+"&arg.dir=/usr")
	v.await(job, "Run again")
	if _, page := v.get("/order?rerun=" + path.Base(job)); !strings.Contains(page, `name="rerun" value="`+path.Base(job)) {
		t.Errorf("the form does not name its job:\n%s", page)
	}
	again := form + "&rerun=" + path.Base(job)
	if next, body := v.post("/order", again); next != "" || !strings.Contains(body, "also had dir") {
		t.Errorf("without the directory, the rerun leads to %q: %s", next, body)
	}
	for _, more := range []string{"&arg.dir=/tmp", "&as-given=on"} {
		if next, body := v.post("/order", again+more); next == "" {
			t.Errorf("with %s, the rerun gives %s", more, body)
		}
	}
}

func TestForgottenSecretDoesNotBecomeEmpty(t *testing.T) {
	form := url.Values{"arg.content": {"hunter2"}, "empty.content": {"on"}}
	content := newFormField(module.Field{Name: "content", Type: "bytes", Required: true, Secret: true}, form)
	var sent keptForms
	sent.remember("job", form, []formField{content})
	if kept, _ := sent.recall("job"); len(kept.values) > 0 || len(kept.lacking) != 1 {
		t.Errorf("the console keeps %v, and lacks %q", kept.values, kept.lacking)
	}
}
