package notify

import (
	"encoding/base64"
	"errors"
	"reflect"
	"strings"
	"testing"

	"dominion/internal/machine/event"
	"dominion/internal/testing/fleettest/inbox"
)

func TestSecretsGoWithTheirAddress(t *testing.T) {
	_, ca := inbox.SelfSigned(t)
	mail := Hook{To: []string{"a@example.org"}, SMTP: "mail:587", User: "ops", Password: "swordfish"}
	web := Hook{URL: "https://chat/swordfish", Headers: []string{"X-Token: swordfish"}}
	pager := Hook{Service: PagerDuty, URL: "https://pager/", Key: "swordfish"}
	with := Hook{
		To: []string{"b@example.org"}, SMTP: "other:25", TLS: None, URL: "https://other/", Proxy: "http://other:3128",
		CA: ca, Level: event.Critical, User: "eve",
	}
	for _, tt := range []struct {
		old          Hook
		fields, want string
	}{
		{mail, "level", "kept"},
		{mail, "to", "kept"},
		{web, "level groups", "kept"},
		{mail, "smtp", "dropped password"},
		{mail, "tls", "dropped password"},
		{mail, "ca", "dropped password"},
		{mail, "user", "dropped password"},
		{web, "url", "dropped headers"},
		{web, "proxy", "specify them again: url, headers"},
		{web, "ca", "specify them again: url, headers"},
		{pager, "url", "specify them again: key"},
		{web, "service", "not a setting"},
	} {
		out, dropped, err := tt.old.Change(with, strings.Fields(tt.fields))
		got := "dropped " + strings.Join(dropped, " ")
		if err != nil {
			got = err.Error()
		} else if strings.Contains(string(out.encode()), "swordfish") {
			got = "kept"
		}
		if !strings.Contains(got, tt.want) {
			t.Errorf("%s with another %s: %s; want %s", tt.old, tt.fields, got, tt.want)
		}
	}
}

func TestBadSettingsAreRefused(t *testing.T) {
	const url = "https://chat/swordfish"
	for want, h := range map[string]Hook{
		"must begin with":  {URL: "file:///swordfish"},
		"header 1":         {URL: url, Headers: []string{"X: swordfish\r\nHost: other"}},
		"cannot be set":    {URL: url, Headers: []string{"Host: swordfish"}},
		"no certificate":   {URL: url, CA: "/etc/ssl/swordfish.pem"},
		"the proxy must":   {URL: url, Proxy: "ftp://ann:swordfish@proxy"},
		"integration key":  {URL: url, Service: PagerDuty},
		"not a valid kind": {URL: url, Service: "pigeon"},
		"valid group name": {URL: url, Groups: []string{"a b"}},
		"not a mail addr":  {To: []string{"a@example.org>\r\nDATA"}, SMTP: "mail:25"},
		"name for EHLO":    {To: []string{"a@example.org"}, SMTP: "mail:25", EHLO: "a\r\nb"},
		"port from 1":      {URL: "https://chat:99999/swordfish"},
		"have a port":      {To: []string{"a@example.org"}, SMTP: "mail:99999"},
		"is not HOST:PORT": {To: []string{"a@example.org"}, SMTP: "/run/socket"},
	} {
		err := h.Check()
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "swordfish") {
			t.Errorf("Check = %v; want %q, and no secret", err, want)
		}
	}
}

const releasedScript = "#!/bin/sh\nexec /usr/bin/dominion hook send \"$0\"\n" +
	`# settings: {"smtp":"localhost:25","url":"https://chat/a"}` + "\n"

func TestScriptsArePlainEditedOrDamaged(t *testing.T) {
	edit := func(old, with string) string { return strings.Replace(releasedScript, old, with, 1) }
	for _, tt := range []struct {
		text  string
		plain bool
		err   error
	}{
		{releasedScript, true, nil},
		{releasedScript + "# asked for by Ann\n", true, nil},
		{edit("exec", "[ $1 = db1 ] || exit 0\nexec"), false, nil},
		{edit(`"}`, `}`), false, ErrDamaged},
		{edit("https:", "htps:"), false, ErrDamaged},
		{edit("# settings", "#settings"), false, ErrDamaged},
		{"#!/bin/sh\nlogger\n", false, ErrOwnProgram},
	} {
		if _, plain, err := parseScript([]byte(tt.text)); plain != tt.plain || !errors.Is(err, tt.err) {
			t.Errorf("%q: plain %t, %v; want %t, %v", tt.text, plain, err, tt.plain, tt.err)
		}
	}
}

func TestShortSecretsAreNotQuoted(t *testing.T) {
	h := Hook{
		URL: "https://ann:pw@chat/hooks/k3y?token=t0k&x=1", Headers: []string{"Authorization: Bearer abc"},
	}
	login := base64.StdEncoding.EncodeToString([]byte("ann:pw"))
	got := h.quote("401 for hooks: k3y, t0k, abc, pw and " + login + " are no abcdef")
	if want := "401 for hooks: ***, ***, ***, *** and *** are no abcdef"; got != want {
		t.Errorf("quote = %q; want %q", got, want)
	}
}

func FuzzScript(f *testing.F) {
	f.Add([]byte(releasedScript))
	f.Fuzz(func(t *testing.T, text []byte) {
		h, plain, _ := parseScript(text)
		if !plain {
			return
		}
		again, plain, _ := parseScript(h.Script("dominion"))
		if !plain || !reflect.DeepEqual(again.encode(), h.encode()) {
			t.Fatalf("%#v comes back as %#v", h, again)
		}
	})
}
