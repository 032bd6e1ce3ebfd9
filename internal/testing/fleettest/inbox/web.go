package inbox

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Web receives posts. It also serves as a proxy for http:// URLs, and then keeps the posts itself.
type Web struct {
	URL string

	mu    sync.Mutex
	posts []Post
}

// Post is an accepted request.
type Post struct {
	URL, Body string
	Header    http.Header
}

// NewWeb serves until the test ends. refuse may be nil. It reports whether it has answered the request itself.
func NewWeb(t testing.TB, refuse func(w http.ResponseWriter, r *http.Request, body string) bool) *Web {
	return NewWebOn(t, listenOnLoopback(t), refuse)
}

// NewWebOn is NewWeb with a given listener.
func NewWebOn(t testing.TB, ln net.Listener, refuse func(http.ResponseWriter, *http.Request, string) bool) *Web {
	web := new(Web)
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || refuse != nil && refuse(w, r, string(body)) {
			return
		}
		web.mu.Lock()
		defer web.mu.Unlock()
		web.posts = append(web.posts, Post{r.URL.String(), string(body), r.Header})
	})
	server := &httptest.Server{Listener: ln, Config: &http.Server{Handler: handler}}
	server.Start()
	t.Cleanup(func() { server.CloseClientConnections(); server.Close() })
	web.URL = server.URL
	return web
}

// Posts returns the accepted requests, oldest first.
func (w *Web) Posts() []Post {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.posts)
}

// Has reports whether an accepted request contains a text.
func (w *Web) Has(text string) bool {
	return slices.ContainsFunc(w.Posts(), func(p Post) bool { return strings.Contains(p.Body, text) })
}
