package policy

import (
	"strings"
	"testing"

	"dominion/internal/work/builtin"
)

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

func TestGuardedChangeNeedsFurtherRights(t *testing.T) {
	const runs = `command.run {"argv":["/bin/sh","-c","nginx -t"]}`
	for args, want := range map[string]string{
		`{"path":"/a"}`: "",
		`{"validate":"","apply":null,"reload":[],"restart":null,"must_reconnect":true}`: "",

		`{"validate":"nginx -t"}`:                runs,
		`{"v\u0061lidate":"nginx -t"}`:           runs,
		`{"apply":"nginx -t","APPLY":""}`:        runs,
		`{"validate":"nginx -t","dry_run":true}`: runs,
		`{"validate":["nginx"]}`:                 "command.run ",
		`{"restart":"a"}`:                        "service.restart ",
		`{"reload":["a","b"]}`:                   `service.reload {"name":"a"}, service.reload {"name":"b"}`,
		`{"restart":["a"],"dry_run":true}`:       `service.restart {"dry_run":true,"name":"a"}`,
	} {
		for _, method := range []string{"copy.put", "file.append", "file.block", "file.replace", "file.write"} {
			var got []string
			for _, c := range ListCalls(method, []byte(args))[1:] {
				got = append(got, c.Method+" "+string(c.Args))
			}
			if strings.Join(got, ", ") != want {
				t.Errorf("ListCalls(%s, %s) implies %q; want %q", method, args, got, want)
			}
		}
	}
	if calls := ListCalls("site.deploy", []byte(`{"validate":"true"}`)); len(calls) != 1 {
		t.Errorf("another method has the calls %s", calls)
	}
}

func TestEachMethodWithAGuardIsJudged(t *testing.T) {
	for _, s := range builtin.Complete(nil) {
		if _, has := s.Field("must_reconnect"); has != TakesGuard(s.Name) {
			t.Errorf("TakesGuard(%s) = %t, which does not fit its fields", s.Name, !has)
		}
	}
}

// A second spelling must not show the policy another value than the method gets.
func TestMethodsRefuseWhatListCallsOverlooks(t *testing.T) {
	write, _ := builtin.Find("file.write")
	for fields, isValid := range map[string]bool{
		`"validate":"id"`:                 true,
		`"validate":"id","validate":null`: false,
		`"validate":"id","validate":""`:   false,
		`"Validate":"id"`:                 false,
	} {
		if err := write.Validate([]byte(`{"path":"/a","content":"",` + fields + `}`)); (err == nil) != isValid {
			t.Errorf("Validate(%s) = %v; want valid: %t", fields, err, isValid)
		}
	}
}
