package policy

import (
	"strings"
	"testing"
)

func TestPatternOfAModuleGainsNoNewPower(t *testing.T) {
	t.Parallel()
	for methods, want := range map[string]string{
		"@read-only":                 "service.stale",
		"network.*,package.*,*.h*":   "",
		"file.*,service.*":           "file.replace service.stale",
		"network.http, Package.Hold": "network.http package.hold",
		"*":                          "file.replace network.http package.hold package.unhold service.stale",
	} {
		p := parse(t, "- {operators: ann, methods: '"+methods+"', targets: '*'}")
		var got []string
		for name := range strings.FieldsSeq("file.replace network.http package.hold package.unhold service.stale") {
			if p.Allow(named("ann"), name, "web1") {
				got = append(got, name)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s allows %q; want %q", methods, got, want)
		}
	}
}

func TestInstallOfAFileNeedsTheRightToRunAnything(t *testing.T) {
	t.Parallel()
	p := parse(t, `
- {operators: "*", methods: "package.*", targets: "*"}
- {operators: bob, methods: command.run, targets: "*", when: 'args.argv != ["reboot"]'}
- {operators: cy, methods: command.run, targets: "*"}`)
	for args, want := range map[string]string{
		`{"names":["nginx","a.deb"]}`:         "ann bob cy",
		`{"names":["nginx","/a.deb"]}`:        "cy",
		`{"n\u0061mes":["\/a.rpm"]}`:          "cy",
		`{"names":["/a.deb"],"NAMES":["a"]}`:  "cy",
		`{"names":["/a.deb"],"dry_run":true}`: "cy",
	} {
		var got []string
		for _, name := range []string{"ann", "bob", "cy"} {
			isAllowed := true
			for _, c := range ListCalls("package.install", []byte(args)) {
				isAllowed = isAllowed && p.Decide(Request{Who: named(name)}, c, []string{"web1"}).Denied == nil
			}
			if isAllowed {
				got = append(got, name)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s is allowed to %q; want %q", args, got, want)
		}
	}
}
