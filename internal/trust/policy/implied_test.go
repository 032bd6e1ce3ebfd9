package policy

import "testing"

func TestCopyThatDeletesIsARemovalToo(t *testing.T) {
	const removal = `{"path":"/a","recursive":true}`
	for args, want := range map[string]string{
		`{"path":"/a"}`:                              "",
		`{"path":"/a", "delete" : false }`:           "",
		`{"path":"/a","delete":true}`:                removal,
		`{"path":"/a","d\u0065lete":true}`:           removal,
		`{"path":"/a","delete":true,"DELETE":false}`: removal,
		`{"path":"/a","delete":true,"dry_run":true}`: `{"dry_run":true,"path":"/a","recursive":true}`,
	} {
		calls, got := ListCalls("copy.put", []byte(args)), ""
		if len(calls) == 2 && calls[1].Method == "file.remove" {
			got = string(calls[1].Args)
		}
		if got != want || calls[0].Method != "copy.put" {
			t.Errorf("ListCalls(%s) = %s; want the removal %q", args, calls, want)
		}
	}
	if calls := ListCalls("site.clean", []byte(`{"delete":true}`)); len(calls) != 1 {
		t.Errorf("another method has the calls %s", calls)
	}
}
