package ui

import (
	"strings"
	"testing"

	"dominion/call"
	"dominion/internal/front/document"
	"dominion/internal/work/steps"
)

func TestCodeOfAResultMovesNoColumn(t *testing.T) {
	lost := document.ResultOf(call.Result{Machine: "a", Code: call.SessionLost}, call.Unreachable)
	failed := document.ResultOf(call.Result{
		Machine: "b", Code: call.Failed, Output: []byte(`{"steps":[{"code":"failed","id":"x"}]}`),
	}, call.DidFail)
	for method, want := range map[string]string{
		steps.Method: "machine,status,reason,result.id\n",
		"site.check": "machine,status,reason,result.code,result.id\n",
	} {
		var out strings.Builder
		err := WriteCSV(&out, document.JobResults{Method: method, Results: []document.Result{lost, failed}}, nil)
		if err != nil || !strings.HasPrefix(out.String(), want) || lost.Code != "session lost" {
			t.Errorf("%s with the code %q: %q, %v; want the header %q", method, lost.Code, &out, err, want)
		}
	}
}

func TestNewKeysOfStatusMoveNoColumn(t *testing.T) {
	readHeader := func(doc document.Status) string {
		var out strings.Builder
		if err := WriteCSV(&out, doc, nil); err != nil {
			t.Fatal(err)
		}
		header, _, _ := strings.Cut(out.String(), "\n")
		return header
	}
	doc := document.Status{Versions: []document.Version{{}}, Notices: []document.Notice{{}}}
	released := readHeader(doc)

	doc.OneFleet = true
	doc.StoreBytes = 1
	doc.PendingAtSites = new(document.PendingAtSites)
	if got, want := readHeader(doc), released+",one_fleet,store_bytes,pending_at_sites.requests"; got != want {
		t.Errorf("the header is %s; want %s", got, want)
	}
}
