package openid

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"golang.org/x/oauth2"

	"dominion/api/apipb"
)

func TestSecretGoesWhereTheProviderTakesIt(t *testing.T) {
	for _, tt := range []struct{ name, secret, methods, inHeader, inForm string }{
		{"both ways", "a+b", `["client_secret_basic","client_secret_post"]`, "", "a+b"},
		{"only the header", "a+b", `["client_secret_basic"]`, "a%2Bb", ""},
		{"no list", "a+b", "null", "a%2Bb", ""},
		{"no secret", "", `["client_secret_basic"]`, "", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Content-Type", "application/json")
				if r.Method == http.MethodGet {
					fmt.Fprintf(w, `{"issuer":"http://%s","authorization_endpoint":"http://%[1]s/a",
						"token_endpoint":"http://%[1]s/token","device_authorization_endpoint":"http://%[1]s/device",
						"token_endpoint_auth_methods_supported":%s}`, r.Host, tt.methods)
					return
				}
				_, inHeader, hasHeader := r.BasicAuth()
				inForm := r.PostFormValue("client_secret")
				if inHeader != tt.inHeader || hasHeader != (tt.inHeader != "") || inForm != tt.inForm {
					t.Errorf("%s got %q in the header and %q in the form", r.URL.Path, inHeader, inForm)
				}
				fmt.Fprint(w, `{"device_code":"d","interval":1,"id_token":"id","access_token":"access"}`)
			}))
			defer server.Close()

			at := &apipb.ProviderResponse{Issuer: server.URL, ClientId: "dominion", ClientSecret: tt.secret}
			login, err := NewLogin(t.Context(), at)
			if err != nil {
				t.Fatal(err)
			}
			tokens, err := login.ByDevice(t.Context(), func(string, string) {})
			if err != nil || tokens != (Tokens{ID: "id"}) {
				t.Errorf("ByDevice = %v, %v", tokens, err)
			}
		})
	}
}

func TestAccessTokenIsHandedOnOnlyIfTheOverlordWantsIt(t *testing.T) {
	given := (&oauth2.Token{AccessToken: "access"}).WithExtra(map[string]any{"id_token": "id"})
	for isWanted, want := range map[bool]Tokens{false: {ID: "id"}, true: {ID: "id", Access: "access"}} {
		if got, err := (&Login{sharesAccess: isWanted}).takeTokens(t.Context(), given, nil); got != want {
			t.Errorf("wanted: %t: %v, %v; want %v", isWanted, got, err, want)
		}
	}
}

// newStrictLogin returns a login at a provider that lists both methods, and holds its client to one.
func newStrictLogin(t *testing.T, method string) *Login {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, inHeader, _ := r.BasicAuth()
		given := map[string]string{"basic": inHeader, "post": r.PostFormValue("client_secret")}
		switch {
		case r.Method == http.MethodGet:
			fmt.Fprintf(w, `{"issuer":"http://%s","authorization_endpoint":"http://%[1]s/a",
				"token_endpoint":"http://%[1]s/token","device_authorization_endpoint":"http://%[1]s/device",
				"token_endpoint_auth_methods_supported":["client_secret_basic","client_secret_post"]}`, r.Host)
		case given[method] != "secret" || given["basic"] == given["post"]:
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprint(w, `{"error":"invalid_client"}`)
		default:
			fmt.Fprint(w, `{"device_code":"d","interval":1,"id_token":"id","access_token":"access"}`)
		}
	}))
	t.Cleanup(server.Close)

	login, err := NewLogin(t.Context(), &apipb.ProviderResponse{Issuer: server.URL, ClientId: "a", ClientSecret: "secret"})
	if err != nil {
		t.Fatal(err)
	}
	return login
}

func TestLoginWorksWithTheMethodThatTheClientIsRegisteredFor(t *testing.T) {
	for _, method := range []string{"basic", "post"} {
		t.Run(method, func(t *testing.T) {
			t.Parallel()
			if _, err := newStrictLogin(t, method).ByDevice(t.Context(), func(string, string) {}); err != nil {
				t.Errorf("ByDevice: %v", err)
			}

			_, err := newStrictLogin(t, method).ByBrowser(t.Context(), "nonce", func(link string) {
				u, _ := url.Parse(link)
				back := u.Query().Get("redirect_uri") + "?code=c&state=" + u.Query().Get("state")
				req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, back, nil)
				resp, err := http.DefaultClient.Do(req)
				if err != nil {
					t.Fatal(err)
				}
				resp.Body.Close()
			})
			if err != nil {
				t.Errorf("ByBrowser: %v", err)
			}
		})
	}
}
