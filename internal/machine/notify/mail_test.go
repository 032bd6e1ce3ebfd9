package notify

import (
	"errors"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/testing/fleettest/inbox"
)

func refusing(prefix, reply string) func(string) string {
	return func(command string) string {
		if strings.HasPrefix(command, prefix) {
			return reply
		}
		return ""
	}
}

func TestMailServers(t *testing.T) {
	t.Parallel()
	cert, ca := inbox.SelfSigned(t)
	_, otherCA := inbox.SelfSigned(t)
	onlyName := func(command string) string {
		if verb, name, _ := strings.Cut(command, " "); (verb == "EHLO" || verb == "HELO") && name != "dc1.example.org" {
			return "504 5.5.2 need fully-qualified hostname"
		}
		return ""
	}
	login := Hook{User: "ops", Password: "swordfish", TLS: StartTLS, CA: ca}
	for name, tt := range map[string]struct {
		server  *inbox.Mail
		hook    Hook
		fails   string // Empty means that the mail arrives.
		lasting bool
	}{
		"only LOGIN": {&inbox.Mail{Cert: cert, Auth: "LOGIN"}, login, "", false},
		"only PLAIN": {&inbox.Mail{Cert: cert, Auth: "PLAIN"}, login, "", false},
		"no known login": {&inbox.Mail{Cert: cert, Auth: "GSSAPI"}, login, "offers none of the authentication " +
			"methods", true},
		"wrong password":      {&inbox.Mail{Auth: "LOGIN"}, Hook{User: "ops", Password: "herring"}, "535", true},
		"own certificate":     {&inbox.Mail{Cert: cert}, Hook{CA: ca}, "", false},
		"unknown certificate": {&inbox.Mail{Cert: cert}, Hook{TLS: StartTLS}, "--ca-file", true},
		"another certificate": {&inbox.Mail{Cert: cert}, Hook{CA: otherCA}, "--ca-file", true},
		"STARTTLS is missing": {&inbox.Mail{}, Hook{TLS: StartTLS}, "does not support STARTTLS", false},
		"implicit TLS": {
			&inbox.Mail{Cert: cert, Implicit: true, Auth: "LOGIN"},
			Hook{TLS: ImplicitTLS, CA: ca, User: "ops", Password: "swordfish"},
			"", false,
		},
		"local server demands TLS": {&inbox.Mail{Cert: cert, NeedsTLS: true}, Hook{}, "", false},
		"local server offers TLS":  {&inbox.Mail{Cert: cert}, Hook{}, "", false},
		"TLS is forbidden":         {&inbox.Mail{Cert: cert, NeedsTLS: true}, Hook{TLS: None}, "530", true},
		"local login demands TLS": {
			&inbox.Mail{Cert: cert, NeedsTLS: true, Auth: "PLAIN"},
			Hook{User: "ops", Password: "swordfish"},
			"", false,
		},
		"no implicit TLS": {&inbox.Mail{}, Hook{TLS: ImplicitTLS}, "--tls starttls", true},
		"no greeting":     {&inbox.Mail{Silent: true}, Hook{Timeout: time.Second}, "within 1s; for a slow", false},
		"name refused":    {&inbox.Mail{Refuse: onlyName}, Hook{}, "--ehlo", true},
		"name given":      {&inbox.Mail{Refuse: onlyName}, Hook{EHLO: "dc1.example.org"}, "", false},
		"later":           {&inbox.Mail{Refuse: refusing("MAIL", "451 4.3.0 later")}, Hook{}, "451 4.3.0 later", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := tt.hook
			h.To, h.SMTP = []string{"ann@example.org"}, tt.server.Start(t).Address
			err := h.Send(t.Context(), Site{Timeout: time.Minute}, h.To[0], []Alert{alert(event.Critical, "a[3,4]")})
			got := tt.server.For(h.To[0])
			if tt.fails != "" {
				f, _ := errors.AsType[*Failure](err)
				if f == nil || !strings.Contains(f.Text, tt.fails) || f.Lasting != tt.lasting || len(got) > 0 {
					t.Fatalf("Send = %#v; want a failure with %q, lasting: %t", err, tt.fails, tt.lasting)
				}
				return
			}
			if err != nil || len(got) != 1 || got[0].Subject != "[dominion] critical: a[3,4]: away" ||
				got[0].Encrypted != (h.CA != "" || tt.server.NeedsTLS) {
				t.Errorf("Send = %v, and the server has %+v", err, got)
			}
		})
	}
}

func TestRefusedRecipientStopsNoOther(t *testing.T) {
	t.Parallel()
	server := (&inbox.Mail{Refuse: refusing("RCPT TO:<left@", "550 5.1.1 no such user")}).Start(t)
	h := Hook{To: []string{"ann@example.org", "left@example.org", "zoe@example.org"}, SMTP: server.Address}
	err := h.Test(t.Context(), Site{})
	if err == nil || !strings.Contains(err.Error(), "delivered to 2 of 3 recipients; mail to left@example.org "+
		"through") {
		t.Errorf("Test = %v; want it to name the one recipient", err)
	}
	if len(server.For(h.To[0])) != 1 || len(server.For(h.To[2])) != 1 {
		t.Error("the others got no mail")
	}
}

func TestShortHostNameBecomesAnAddress(t *testing.T) {
	for _, tt := range []struct{ self, local, want string }{
		{"dc1.example.org", "192.0.2.1:9", "dc1.example.org"},
		{"dc1", "192.0.2.1:9", "[192.0.2.1]"},
		{"dc1", "[2001:db8::1]:9", "[IPv6:2001:db8::1]"},
	} {
		if got := ehloName(tt.self, net.TCPAddrFromAddrPort(netip.MustParseAddrPort(tt.local))); got != tt.want {
			t.Errorf("ehloName(%s, %s) = %s; want %s", tt.self, tt.local, got, tt.want)
		}
	}
}
