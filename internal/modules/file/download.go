package file

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"io"
	"math"
	"net/http"
	"net/url"
	"time"

	"dominion/call"
	"dominion/internal/modules/nextstart"
	"dominion/internal/sys/place"
	"dominion/internal/sys/systemca"
	"dominion/module"
)

type downloadIn struct {
	URL  string `json:"url" doc:"https or http URL. If it contains a password, everybody who can see the order can read that password" required:"true" pattern:"https?://.*" max:"4095"`
	Path string `json:"path" doc:"absolute path of the file" required:"true" max:"4095"`
	Access
	SHA256 string `json:"sha256" doc:"the digest that the download must have, in hexadecimal. If the existing file already has this digest, nothing is downloaded" pattern:"([0-9a-f]{64})?"`
	Limit  int64  `json:"limit" doc:"maximum size in bytes" default:"1073741824" min:"1" unit:"bytes"`
	DryRun bool   `json:"dry_run" doc:"download the file, but only show what would change"`
}

// Downloaded is the answer of download.
type Downloaded struct {
	Changed bool   `json:"changed" doc:"whether the file was changed, or would be"`
	Created bool   `json:"created,omitempty" doc:"the file did not exist before"`
	Size    int64  `json:"size" doc:"the file's new size in bytes"`
	SHA256  string `json:"sha256" doc:"digest of the new content, in hexadecimal"`
	nextstart.Notice
}

// downloadTime is enough for a file of the default limit at 5 Mbit/s.
var downloadTime = module.MethodOptions{Timeout: 30 * time.Minute}

// web is the transport for downloads. Tests use their own.
type web struct{ *http.Transport }

var internet = web{&http.Transport{
	Proxy:              http.ProxyFromEnvironment,
	DisableCompression: true, // a compressed file must stay compressed
	DisableKeepAlives:  true, ForceAttemptHTTP2: true,
	TLSHandshakeTimeout: 20 * time.Second, ResponseHeaderTimeout: time.Minute,
}}

func (w web) download(ctx context.Context, env *module.Env, in downloadIn) (Downloaded, error) {
	e, err := begin(ctx, in.Path)
	if err != nil {
		return Downloaded{}, err
	}
	defer e.close()
	d, err := in.Access.resolve(ctx, env)
	if err != nil {
		return Downloaded{}, err
	}
	e.noteClosed(ctx, d)
	old, err := e.digest(ctx)
	if err != nil {
		return Downloaded{}, err
	}
	out := Downloaded{Created: e.old == nil, SHA256: old}
	if !out.Created && old == in.SHA256 && !d.differs(e.info) {
		nextstart.NoteEdit(ctx, e.place.Path(), place.As{}, nil)
		out.Size = e.info.Size()
		return out, nil
	}
	draft, err := e.place.Create()
	if err != nil {
		return Downloaded{}, err
	}
	defer draft.Discard()
	if out.Size, out.SHA256, err = w.fetch(ctx, in.URL, in.Limit, draft.File); err != nil {
		return Downloaded{}, err
	}
	if in.SHA256 != "" && out.SHA256 != in.SHA256 {
		return Downloaded{}, call.Errorf(call.Failed, "the file at %s has the digest %s; expected %s",
			redacted(in.URL), out.SHA256, in.SHA256)
	}
	nextstart.NoteEdit(ctx, e.place.Path(), d.draftAs(), func([]byte) ([]byte, error) {
		return io.ReadAll(io.NewSectionReader(draft.File, 0, nextstart.MaxFile))
	})
	out.Changed = out.Created || out.SHA256 != old || d.differs(e.info)
	out.Warning = e.warnOfLinks(out.Changed)
	if !out.Changed || in.DryRun {
		return out, nil
	}
	if err := draft.Commit(d.draftAs()); err != nil {
		return Downloaded{}, err
	}
	return out, d.verify(e.place)
}

// cloneWithRoots returns a transport that trusts the authorities which the system has now, unless it has its own.
func (w web) cloneWithRoots() *http.Transport {
	t := w.Clone()
	if t.TLSClientConfig == nil {
		t.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	if t.TLSClientConfig.RootCAs == nil {
		t.TLSClientConfig.RootCAs = systemca.Pool()
	}
	return t
}

// fetch copies the content at a URL to a writer.
func (w web) fetch(ctx context.Context, from string, limit int64, to io.Writer) (size int64, digest string, err error) {
	client := &http.Client{Transport: w.cloneWithRoots(), CheckRedirect: checkRedirect}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, from, nil)
	if err != nil {
		return 0, "", call.Errorf(call.Invalid, "field url: %v", err)
	}
	answer, err := client.Do(req)
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			return 0, "", cause
		}
		return 0, "", call.Errorf(call.Failed, "%v", err) // err names the URL without its password
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return 0, "", call.Errorf(call.Failed, "%s answers %s", redacted(from), answer.Status)
	}
	large := call.Errorf(call.Failed, "%s is larger than the limit of %d bytes; raise it with limit=…",
		redacted(from), limit)
	if answer.ContentLength > limit {
		return 0, "", large
	}
	h := sha256.New()
	size, err = io.Copy(io.MultiWriter(to, h), io.LimitReader(answer.Body, min(limit, math.MaxInt64-1)+1))
	switch {
	case err != nil && ctx.Err() != nil:
		return 0, "", context.Cause(ctx)
	case err != nil:
		return 0, "", call.Errorf(call.Failed, "the download of %s failed after %d bytes: %v",
			redacted(from), size, err)
	case size > limit:
		return 0, "", large
	}
	return size, hex.EncodeToString(h.Sum(nil)), nil
}

// checkRedirect is the redirect policy. It refuses to go from https to http, where anyone on the path could answer.
func checkRedirect(next *http.Request, before []*http.Request) error {
	if next.URL.Scheme != "https" && before[len(before)-1].URL.Scheme == "https" {
		return errors.New("refusing to follow a redirect from https to http")
	}
	if len(before) >= 10 {
		return errors.New("too many redirects")
	}
	return nil
}

// redacted returns a URL without its password, for messages.
func redacted(s string) string {
	u, err := url.Parse(s)
	if err != nil {
		return "the URL"
	}
	return u.Redacted()
}
