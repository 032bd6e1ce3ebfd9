package openid

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/coreos/go-oidc/v3/oidc"
)

func TestUserInfoCountsOnlyIfItIsAboutTheSubject(t *testing.T) {
	const accessToken = "the-access-token"
	answer := func(status int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			fmt.Fprint(w, body)
		}
	}
	redirect := http.RedirectHandler("/other", http.StatusTemporaryRedirect).ServeHTTP
	babble := func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack()
		fmt.Fprint(conn, accessToken+"\r\n\r\n")
		conn.Close()
	}
	for _, tt := range []struct {
		name    string
		handler http.HandlerFunc
		want    string
	}{
		{"the same subject", answer(200, `{"sub":"1"}`), "<nil>"},
		{"another subject", answer(200, `{"sub":"2"}`), "a different account"},
		{"no subject", answer(200, `{}`), "a different account"},
		{"a list of subjects", answer(200, `{"sub":["1"]}`), "a different account"},
		{"a signed answer", answer(200, "a.b.c"), "not a JSON object"},
		{"too much", answer(200, `{"sub":"1"}`+strings.Repeat(" ", maxAnswer)), "too large"},
		{"a refusal that repeats the token", answer(401, `{"sub":"1","error":"`+accessToken+`"}`), "status 401"},
		{"no HTTP, but the token", babble, "malformed"},
		{"a redirect", redirect, "status 307"},
		{"no endpoint", nil, "no UserInfo endpoint"},
	} {
		_, err := newUserInfoIssuer(t, tt.handler).AskUserInfo(t.Context(), tokenOfSubject1(), accessToken)
		if got := fmt.Sprint(err); !strings.Contains(got, tt.want) || strings.Contains(got, accessToken) {
			t.Errorf("%s: %v; want %s", tt.name, err, tt.want)
		}
	}
}

func TestUserInfoIsNotAwaitedForEver(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	i := newUserInfoIssuer(t, func(_ http.ResponseWriter, r *http.Request) {
		cancel()
		<-r.Context().Done()
	})
	if _, err := i.AskUserInfo(ctx, tokenOfSubject1(), "x1"); err == nil || i.client.Timeout != answerTime {
		t.Errorf("after its caller has left: %v; the timeout is %s", err, i.client.Timeout)
	}
}

func tokenOfSubject1() Token { return Token{IDToken: &oidc.IDToken{Subject: "1"}} }

// newUserInfoIssuer returns an Issuer that has found its provider. With a nil handler, that has no UserInfo.
func newUserInfoIssuer(t *testing.T, handler http.HandlerFunc) *Issuer {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/me":
			handler(w, r)
		case r.URL.Path == "/other":
			t.Error("a redirect was followed")
		case handler == nil:
			fmt.Fprintf(w, `{"issuer":"http://%s"}`, r.Host)
		default:
			fmt.Fprintf(w, `{"issuer":"http://%s","userinfo_endpoint":"http://%[1]s/me"}`, r.Host)
		}
	}))
	t.Cleanup(server.Close)
	i := NewIssuer(server.URL, func() []byte { return nil })
	i.Refresh(t.Context())
	return i
}
