package funccmd

import (
	"crypto/x509"
	"encoding/asn1"
	"maps"
	"slices"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"dominion/internal/func/funcd"
	"dominion/internal/trust/pki"
	"dominion/target"
)

// testOld is an overlord whose machines had the hashes 111 and so on.
func testOld() *oldFunc {
	o := newOldFunc()
	o.machines = []string{"db-1", "web1.example.org", "web2.example.org"}
	o.callers = map[string]string{"db-1-333": "db-1", "web1.example.org-111": "web1.example.org", "web1.example.org-112": "web1.example.org", "web2.example.org-222": "web2.example.org"}
	return o
}

func TestOldIdentity(t *testing.T) {
	here := func(name string) string {
		hash, _ := funcd.HashOf(name)
		return hash
	}
	for _, test := range []struct{ old, now string }{
		{"web1.example.org-111", here("web1.example.org")},
		{"web1.example.org-112", here("web1.example.org")}, // as OpenSSL before 1.0 had it
		{"db-1-333", here("db-1")},
		{"*", "*"},
		{"web*", "web*"},
		{"new*-*", "new*-*"},
		{"*.example.org-*", "*.example.org-*"},
		// These mean nobody here.
		{"db-1", ""},
		{"web1.example.org-222", ""},
		{"web3.example.org-111", ""},
		{"web1.example.org", ""},
		{"web*-1234567890", ""},
		{"web*-12345678*", ""},
		{"web1.example.org-11*", ""},
		{"*2?*", ""},
		{"web?-123", ""},
		{"master-ca-key-1234567890", ""},
		{"master-ca-key-*", ""},
		{"*-ca-key*", ""},
		{"_-123", ""},
		{"operator/*", ""},
		{"*/*", ""},
		{"minion/db-1", ""},
	} {
		if now, why, _ := testOld().identity(test.old); now != test.now || (now == "") != (why != "") {
			t.Errorf("identity(%q) = %q, %q; want %q", test.old, now, why, test.now)
		}
	}
}

// oldAllows is Func's rule, written down plainly: who is CN-HASH in lower case.
func oldAllows(acl, who, method string) bool {
	for line := range strings.Lines(acl) {
		identity, methods, ok := strings.Cut(line, "=")
		if !ok || line[0] == '#' || !funcd.Match(strings.ToLower(strings.TrimSpace(identity)), who) {
			continue
		}
		for m := range strings.FieldsFuncSeq(methods, func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
			if funcd.Match(m, method) {
				return true
			}
		}
	}
	return false
}

// machineHere is how a machine's access lists see another one of the fleet.
func machineHere(t *testing.T, id pki.Identity) funcd.Peer {
	t.Helper()
	subject := pki.LeafSubject(id.Name)
	raw, err := asn1.Marshal(subject.ToRDNSequence())
	if err != nil {
		t.Fatal(err)
	}
	return funcd.NewPeer(pki.Verified{Identity: id, Leaf: &x509.Certificate{Subject: subject, RawSubject: raw}}, "")
}

// Whatever an old access list holds, what comes out is one in which each line was granted
// before, or is a comment; and nobody may call what he could not.
func FuzzOldACL(f *testing.F) {
	f.Add("# x\nweb1.example.org-111 = test.add\nmaster-ca-key-1 = *\n* = a\nb\r\n\xff = c\n")
	f.Add("web*-2* = *\n*/* = *\n*-[12]* = test.*, command.run\n")
	f.Add("[a-z]*2.*-???? = test.ping\n\t#db* = *\nDB-1-333=test.*")
	f.Fuzz(func(t *testing.T, text string) {
		o := testOld()
		l := o.translate("x.acl", []byte(text))
		entries, err := funcd.ParseACL(l.text)
		if len(l.text) <= funcd.MaxACL && l.lines <= 10_000 && (err != nil || len(entries) != l.lines) {
			t.Fatalf("%q became %q: %d entries, %v; want %d", text, l.text, len(entries), err, l.lines)
		}
		if !utf8.Valid(l.text) || l.lines+len(o.left)+o.more > strings.Count(text, "\n")+1 {
			t.Fatalf("%q became %q", text, l.text)
		}
		rules := funcd.NewRules(entries...)
		for caller, name := range o.callers {
			peer := machineHere(t, pki.Identity{Role: pki.Minion, Name: name})
			for _, method := range []string{"test.add", "command.run"} {
				now, before := rules.Allow(peer, method), oldAllows(text, caller, method)
				if now && !before && !slices.ContainsFunc(slices.Collect(maps.Keys(o.callers)), func(c string) bool { return o.callers[c] == name && oldAllows(text, c, method) }) {
					t.Fatalf("%q became %q: %s may call %s, and could not", text, l.text, name, method)
				}
				if before && !now && len(o.left) == 0 {
					t.Fatalf("%q became %q: %s may not call %s any more, and nothing says so", text, l.text, name, method)
				}
			}
		}
		everybody := slices.ContainsFunc(entries, func(e funcd.Entry) bool { return e.Identity == "*" })
		if operator := machineHere(t, pki.Identity{Role: pki.Operator, Name: "db-1"}); rules.Names(operator) && !everybody {
			t.Fatalf("%q became %q, which names operators", text, l.text)
		}
	})
}

// Groups hold machines that had certificates, whatever the file says.
func FuzzOldGroups(f *testing.F) {
	f.Add([]byte("[web]\nhost = web1.example.org,web*\n more\n"))
	f.Add([]byte("[Web]\nhost: db-1;[a-z]*\n[web]\nHOST=?\n[a b]\nhost=*\nx"))
	f.Fuzz(func(t *testing.T, text []byte) {
		options, _ := readINI(text)
		for _, o := range options {
			if o.Section == "" || o.Key == "" || strings.ContainsAny(o.Section, "\n]") || o.Line < 1 {
				t.Fatalf("option %+v", o)
			}
		}
		o := testOld()
		o.parseGroups("groups", text)
		for i, g := range o.groups {
			if name, err := target.GroupName(g.name); err != nil || name != g.name || i > 0 && o.groups[i-1].name >= name {
				t.Fatalf("group %q, %v", g.name, err)
			}
			for _, m := range g.members {
				if !slices.Contains(o.machines, m) {
					t.Fatalf("group %s has %q", g.name, m)
				}
			}
		}
	})
}

// Bytes that are no CRL never pass for an empty one.
func FuzzOldRevocations(f *testing.F) {
	f.Add([]byte("-----BEGIN X509 CRL-----\nMAA=\n-----END X509 CRL-----\n"))
	f.Add([]byte(""))
	f.Fuzz(func(t *testing.T, text []byte) {
		if revoked, err := parseRevocations(text); (err == nil) != (len(revoked) > 0) {
			t.Fatalf("parseRevocations(%q) = %v, %v", text, revoked, err)
		}
	})
}
