package console

import (
	"crypto/rand"
	"crypto/subtle"
	"fmt"
	"html"
	"net/http"
	"slices"
	"strings"
	"sync"
)

const (
	enterPath  = "/enter"
	cookieName = "console"
	maxKeys    = 8 // A further link replaces the oldest one that was not used.
)

// contentPolicy lets a page run only the console's own script, and talk only to the console.
const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types console"

// door decides who may see the pages.
type door struct {
	// host is a secret name. Browsers send a cookie to every port of a host, so under the name localhost any other
	// server of this computer would get it.
	host   string
	cookie string

	mu   sync.Mutex
	keys []string // These are the keys of the links that were not used yet.
}

func newDoor() *door {
	return &door{host: strings.ToLower(rand.Text()[:20]) + ".localhost", cookie: rand.Text()}
}

func (d *door) newKey() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.keys = append(d.keys[max(0, len(d.keys)+1-maxKeys):], rand.Text())
	return d.keys[len(d.keys)-1]
}

// spendKey reports whether a key is valid, and makes it invalid.
func (d *door) spendKey(key string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	before := len(d.keys)
	d.keys = slices.DeleteFunc(d.keys, func(k string) bool { return equalSecrets(k, key) })
	return len(d.keys) < before
}

func equalSecrets(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }

func (d *door) hasCookie(r *http.Request) bool {
	return slices.ContainsFunc(r.CookiesNamed(cookieName), func(c *http.Cookie) bool {
		return equalSecrets(c.Value, d.cookie)
	})
}

// comesFromOwnPage reports whether the operator or one of the console's pages has made a request. Only a page acts.
func comesFromOwnPage(r *http.Request) bool {
	site, origin := r.Header.Get("Sec-Fetch-Site"), r.Header.Get("Origin")
	if site != "" && site != "same-origin" && site != "none" {
		return false
	}
	return origin == "http://"+r.Host || origin == "" && r.Method == http.MethodGet
}

// guard passes only the operator's requests on.
func (d *door) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for name, value := range map[string]string{
			"Content-Security-Policy": contentPolicy, "X-Content-Type-Options": "nosniff", "Cache-Control": "no-store",
			"Cross-Origin-Opener-Policy": "same-origin", "Cross-Origin-Resource-Policy": "same-origin",
			"Referrer-Policy": "same-origin",
		} {
			w.Header().Set(name, value)
		}
		host, _, _ := strings.Cut(r.Host, ":") // ssh may forward from another port.
		switch {
		case !equalSecrets(host, d.host):
			http.Error(w, "Use the link that the terminal shows.", http.StatusMisdirectedRequest)
		case r.URL.Path == enterPath && r.Method == http.MethodGet:
			d.enter(w, r)
		case !d.hasCookie(r):
			http.Error(w, "This browser has no access. "+newLinkHint, http.StatusForbidden)
		case !comesFromOwnPage(r):
			http.Error(w, "Other websites have no access to the console.", http.StatusForbidden)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

const newLinkHint = "For a new link, press Enter in the terminal of the console."

// enter exchanges a link's key for the cookie. It answers with a page, because a browser would not send the cookie
// along a redirect that began at another site.
func (d *door) enter(w http.ResponseWriter, r *http.Request) {
	if !d.spendKey(r.URL.Query().Get("key")) && !d.hasCookie(r) {
		http.Error(w, "This link has already been used. "+newLinkHint, http.StatusForbidden)
		return
	}
	http.SetCookie(w, &http.Cookie{ //nolint:gosec // Loopback has no TLS, so the cookie cannot demand it.
		Name: cookieName, Value: d.cookie, Path: "/", HttpOnly: true, SameSite: http.SameSiteStrictMode,
	})
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	fmt.Fprint(w, ForwardingPage("/"))
}

// ForwardingPage returns a page that sends a browser to an address.
func ForwardingPage(address string) string {
	return fmt.Sprintf(`<!doctype html><html lang="en"><meta name="color-scheme" content="light dark">`+
		`<meta http-equiv="refresh" content="0;url=%s"><title>Dominion</title><a href="%[1]s">Open the console</a>`,
		html.EscapeString(address))
}
