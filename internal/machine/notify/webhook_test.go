package notify

import (
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/inbox"
	"dominion/internal/text/truncate"
)

func TestRefusalsAreExplainedWithoutSecrets(t *testing.T) {
	t.Parallel()
	elsewhere := inbox.NewWeb(t, nil)
	for _, tt := range []struct {
		kind, retry, body string
		status            int
		want              Failure
	}{
		{"", "", "no_text\n", 400, Failure{Text: "400 Bad Request: no_text", Lasting: true, Content: true}},
		{"", "", "Cannot POST /hooks/s3cret with t0ken", 404, Failure{
			Text: "404 Not Found: Cannot POST *** with ***", Lasting: true,
		}},
		{"", "1.5", "", 429, Failure{Text: "429 Too Many Requests", RetryAfter: 1500 * time.Millisecond}},
		{"", "Fri, 01 Jan 2100 00:00:00 GMT", "", 503, Failure{Text: "503 Service Unavailable", RetryAfter: time.Hour}},
		{"", "", "", 307, Failure{
			Text: "307 Temporary Redirect; redirects are not followed, so specify the final URL", Lasting: true,
		}},
		{Teams, "", "Teams endpoint returned HTTP error 429", 200, Failure{
			Text: "200 OK: Teams endpoint returned HTTP error 429",
		}},
	} {
		web := inbox.NewWeb(t, func(w http.ResponseWriter, _ *http.Request, _ string) bool {
			w.Header().Set("Retry-After", tt.retry)
			w.Header().Set("Location", elsewhere.URL)
			w.WriteHeader(tt.status)
			fmt.Fprint(w, tt.body)
			return true
		})
		h := Hook{Service: tt.kind, URL: web.URL + "/hooks/s3cret", Headers: []string{"Authorization: Bearer t0ken"}}
		tt.want.Text = h.String() + ": " + tt.want.Text
		f, _ := errors.AsType[*Failure](h.Send(t.Context(), Site{}, "", []Alert{TestAlert()}))
		if f == nil || *f != tt.want {
			t.Errorf("%d: %#v; want %#v", tt.status, f, tt.want)
		}
	}
	if len(elsewhere.Posts()) > 0 {
		t.Error("a redirect was followed")
	}
}

func TestRequests(t *testing.T) {
	t.Parallel()
	web := inbox.NewWeb(t, nil)
	proxy, _ := ParseProxy(web.URL)
	withLogin := strings.Replace(web.URL, "//", "//ann:pw@", 1)
	for _, tt := range []struct {
		hook        Hook
		site        Site
		url, header string
	}{
		{Hook{URL: web.URL + "/a", Headers: []string{"X-Token: 1"}}, Site{}, "/a", "X-Token:[1]"},
		{Hook{URL: web.URL + "/a?thread_id=1", Service: Discord}, Site{}, "/a?thread_id=1&wait=true", "/json"},
		{Hook{URL: web.URL, Service: Alertmanager}, Site{}, "/api/v2/alerts", ""},
		{Hook{URL: "http://chat.test/a"}, Site{Proxy: proxy}, "http://chat.test/a", ""},
		{Hook{URL: "http://chat.test/b", Proxy: withLogin}, Site{}, "http://chat.test/b", "Proxy-Authorization:[Basic"},
		{Hook{URL: web.URL + "/direct", Proxy: None}, Site{Proxy: proxy}, "/direct", ""},
	} {
		if err := errors.Join(tt.hook.Check(), tt.hook.Test(t.Context(), tt.site)); err != nil {
			t.Fatal(err)
		}
		got := web.Posts()[len(web.Posts())-1]
		if got.URL != tt.url || !strings.Contains(fmt.Sprint(got.Header), tt.header) {
			t.Errorf("the request is for %s with %v; want %s with %s", got.URL, got.Header, tt.url, tt.header)
		}
	}
}

func TestWebhookWithOwnCAAndProxy(t *testing.T) {
	t.Parallel()
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	h := Hook{URL: server.URL}
	if err := h.Test(t.Context(), Site{}); err == nil || !strings.Contains(err.Error(), "--ca-file") {
		t.Errorf("without the CA: %v", err)
	}
	h.CA = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	if err := h.Test(t.Context(), Site{}); err != nil {
		t.Errorf("with the CA: %v", err)
	}
	h.Proxy = inbox.NewWeb(t, func(w http.ResponseWriter, r *http.Request, _ string) bool {
		if r.Header.Get("Proxy-Authorization") == "" {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return true
		}
		near, _, _ := http.NewResponseController(w).Hijack()
		defer near.Close()
		if far, err := net.Dial("tcp", server.Listener.Addr().String()); err == nil {
			fmt.Fprint(near, "HTTP/1.1 200 OK\r\n\r\n")
			go func() { io.Copy(far, near); far.Close() }()
			io.Copy(near, far)
		}
		return true
	}).URL
	if err := h.Test(t.Context(), Site{}); err == nil || !strings.Contains(err.Error(), "responded with 407") {
		t.Errorf("through a proxy, without its login: %v", err)
	}
	h.Proxy = strings.Replace(h.Proxy, "//", "//ann:pw@", 1)
	if err := h.Test(t.Context(), Site{}); err != nil {
		t.Errorf("through a proxy: %v", err)
	}
}

// Nothing is dialled here.
func TestGuardKnowsLocalAddresses(t *testing.T) {
	site := Site{Guarded: true, Allowed: []netip.Prefix{netip.MustParsePrefix("127.0.0.9/32")}}
	for want, hosts := range map[bool]string{
		true: "127.0.0.1 127.8.0.1 ::1 ::ffff:127.0.0.1 0.0.0.0 0.1.2.3 :: 169.254.7.7 ::ffff:169.254.7.7 " +
			"fe80::1%eth0 224.0.0.1 fd00:ec2::254 LocalHost. a.localhost 127.1 2130706433 0x7f000001",
		false: "127.0.0.9 10.0.0.1 192.0.2.1 2001:db8::1 fd00::1 chat.example.org mail 1a",
	} {
		for host := range strings.FieldsSeq(hosts) {
			if err := site.checkHost(host); errors.Is(err, ErrLocal) != want {
				t.Errorf("checkHost(%s) = %v; want a refusal: %t", host, err, want)
			}
			if err := (Site{}).checkHost(host); err != nil {
				t.Errorf("for root, checkHost(%s) = %v", host, err)
			}
		}
	}
}

func TestGuardActsWhenItConnects(t *testing.T) {
	t.Parallel()
	web, mail := inbox.NewWeb(t, nil), new(inbox.Mail).Start(t)
	byName := strings.NewReplacer("127.0.0.1", "localhost").Replace
	proxy, _ := ParseProxy(web.URL)
	for name, tt := range map[string]struct {
		hook Hook
		site Site
	}{
		"webhook":           {Hook{URL: byName(web.URL)}, Site{}},
		"mail":              {Hook{To: []string{"ann@example.org"}, SMTP: byName(mail.Address)}, Site{}},
		"its own proxy":     {Hook{URL: "http://192.0.2.1/", Proxy: byName(web.URL)}, Site{}},
		"behind the site's": {Hook{URL: byName(web.URL)}, Site{Proxy: proxy}},
	} {
		tt.site.Guarded = true
		err := tt.hook.Test(t.Context(), tt.site)
		if err == nil || !strings.Contains(err.Error(), "hooks.allow_networks") {
			t.Errorf("%s: %v; want it refused", name, err)
		}
	}
	if len(web.Posts())+len(mail.For("ann@example.org")) > 0 {
		t.Error("something has arrived")
	}
	if err := (Hook{URL: "http://192.0.2.1/"}).Test(t.Context(), Site{Guarded: true, Proxy: proxy}); err != nil {
		t.Errorf("through the site's proxy on loopback: %v", err)
	}
}

func FuzzAnswer(f *testing.F) {
	f.Add(429, "1e400", "no\x1b[0m\xff")
	f.Add(503, "Fri, 01 Jan 1900 00:00:00 GMT", "swordfish")
	f.Fuzz(func(t *testing.T, status int, retry, body string) {
		resp := &http.Response{StatusCode: status, Status: "status", Header: http.Header{"Retry-After": {retry}}}
		got, failed := errors.AsType[*Failure](Hook{Key: "swordfish"}.judge(resp, body, noon))
		if failed && (got.RetryAfter < 0 || got.RetryAfter > maxRetryAfter || strings.Contains(got.Text, "swordfish") ||
			truncate.Line(got.Text, 400) != strings.TrimSpace(got.Text)) {
			t.Fatalf("%#v", got)
		}
	})
}
