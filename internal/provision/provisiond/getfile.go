package provisiond

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"path"
	"strconv"
	"strings"
	"syscall"
	"time"

	"dominion/internal/provision/wire"
	"dominion/internal/sys/await"
	"dominion/internal/sys/retry"
)

// session is the content of the file DOMINION_SESSION, which getfile reads.
type session struct {
	identity
	Servers []string `json:"servers"` // host:port; the one that sent the script comes first
}

const getfileUsage = `usage: getfile PATH...

Downloads files from the overlord's STATEDIR into the working directory, each
under its base name. An existing file with the right content is kept, and an
interrupted download is resumed.
`

// Limits on retrying a download that makes no progress.
const (
	fileTries   = 10
	maxFileWait = 10 * time.Second
)

// getfile runs the program as getfile.
func (p *program) getfile(ctx context.Context) int {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	if len(p.Args) == 0 || p.Args[0] == "-h" || p.Args[0] == "--help" {
		fmt.Fprint(p.Stderr, getfileUsage)
		return exitUsage
	}
	sess, err := p.session()
	if err != nil {
		fmt.Fprintf(p.Stderr, "getfile: %v\n", err)
		return exitUsage
	}
	l, err := newLink(sess.identity)
	if err != nil {
		fmt.Fprintf(p.Stderr, "getfile: %v\n", err)
		return exitUsage
	}
	defer l.close()
	for _, name := range p.Args {
		f := &fetcher{link: l, servers: sess.Servers, path: name, pause: p.pause / 2}
		if err := f.get(ctx); err != nil {
			fmt.Fprintf(p.Stderr, "getfile: %s: %v\n", name, err)
			return exitUsage
		}
	}
	return 0
}

func (p *program) session() (session, error) {
	var s session
	file := ""
	for _, kv := range p.Environ {
		if v, ok := strings.CutPrefix(kv, sessionEnv+"="); ok {
			file = v
		}
	}
	if file == "" {
		return s, errors.New(sessionEnv + " is not set: this command works only in scripts that provisiond runs")
	}
	b, err := os.ReadFile(file)
	if err != nil {
		return s, fmt.Errorf("read the session file: %w", err)
	}
	if err := json.Unmarshal(b, &s); err != nil {
		return s, fmt.Errorf("read the session file: %w", err)
	}
	if len(s.Servers) == 0 || len(s.HWAddr) == 0 {
		return s, errors.New("read the session file: the server or the MAC address is missing")
	}
	return s, nil
}

// fetcher downloads one file.
type fetcher struct {
	*link
	servers []string
	path    string // as the script named it
	pause   time.Duration
}

// remote is a server's description of a file.
type remote struct {
	digest digest
	size   int64
	etag   string
}

// get downloads the file.
func (f *fetcher) get(ctx context.Context) error {
	name := path.Base(f.path)
	if name == "." || name == ".." || name == "/" {
		return errors.New("not a valid file name")
	}
	return f.retry(ctx, func() (bool, error) { return f.once(ctx, name) })
}

// retry tries the servers in turn. It gives up after fileTries attempts without progress.
func (f *fetcher) retry(ctx context.Context, attempt func() (grew bool, err error)) error {
	// Attempts are counted, so shorter pauses would give up sooner. Jitter takes a quarter off on average.
	backoff := retry.Backoff{First: f.pause * 4 / 3, Most: maxFileWait * 4 / 3}
	failures := 0
	for {
		grew, err := attempt()
		if err == nil || ctx.Err() != nil {
			return await.OrCause(ctx, err)
		}
		if failures++; grew {
			backoff.Reset()
			failures = 1
		}
		if _, local := errors.AsType[*os.PathError](err); local || isPermanent(err) || failures >= fileTries {
			return err
		}
		f.servers = append(f.servers[1:], f.servers[0])
		if err := backoff.Wait(ctx); err != nil {
			return err
		}
	}
}

// describe asks for the size and the digest of the file.
func (f *fetcher) describe(ctx context.Context) (remote, error) {
	resp, err := f.request(ctx, http.MethodHead, nil)
	if err != nil {
		return remote{}, err
	}
	_ = resp.Body.Close()
	return remoteOf(resp)
}

// once makes one attempt. grew reports whether it made progress.
func (f *fetcher) once(ctx context.Context, name string) (grew bool, err error) {
	r, err := f.describe(ctx)
	if err != nil {
		return false, err
	}
	if same(name, r) {
		return false, nil
	}
	part := "." + name + "." + hex.EncodeToString(r.digest[:8]) + ".part"
	if len(part) > 255 {
		part = "." + hex.EncodeToString(r.digest[:]) + ".part"
	}
	file, err := os.OpenFile(part, os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW, 0o644) //nolint:gosec // of a new system; the script's umask counts
	if err != nil {
		return false, err
	}
	defer file.Close()
	sum := sha256.New()
	have, err := io.Copy(sum, file)
	if err != nil {
		return false, err
	}
	if have > r.size {
		have = 0
		sum.Reset()
		if err := file.Truncate(0); err != nil {
			return false, err
		}
	}
	if have < r.size {
		n, err := f.rest(ctx, file, sum, r, have)
		if err != nil {
			return n > 0, err
		}
	}
	if digest(sum.Sum(nil)) != r.digest {
		return false, errors.Join(fmt.Errorf("%w: the file's digest does not match", errNotWhole), os.Remove(part))
	}
	return true, os.Rename(part, name)
}

// same reports whether the local file already matches r.
func same(name string, r remote) bool {
	info, err := os.Lstat(name)
	if err != nil || !info.Mode().IsRegular() || info.Size() != r.size {
		return false
	}
	file, err := os.Open(name)
	if err != nil {
		return false
	}
	defer file.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, file)
	return err == nil && digest(sum.Sum(nil)) == r.digest
}

// rest downloads the file from offset have on.
func (f *fetcher) rest(ctx context.Context, file *os.File, sum hash.Hash, r remote, have int64) (int64, error) {
	var header http.Header
	if have > 0 {
		header = http.Header{"Range": {"bytes=" + strconv.FormatInt(have, 10) + "-"}}
		if r.etag != "" {
			header.Set("If-Range", r.etag)
		}
	}
	resp, err := f.request(ctx, http.MethodGet, header)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusOK && have > 0 { // the server sends the whole file
		have = 0
		sum.Reset()
		if err := file.Truncate(0); err != nil {
			return 0, err
		}
	}
	if want := fmt.Sprintf("bytes %d-%d/%d", have, r.size-1, r.size); have > 0 && resp.Header.Get("Content-Range") != want {
		return 0, fmt.Errorf("the server sent the range %.80q instead of %q", resp.Header.Get("Content-Range"), want)
	}
	if d, err := parseDigest(resp.Header.Get("Digest")); err != nil || d != r.digest {
		return 0, fmt.Errorf("%w: the file changed during the download", errNotWhole)
	}
	if _, err := file.Seek(have, io.SeekStart); err != nil {
		return 0, err
	}
	body := newStallReader(resp.Body)
	defer body.stop()
	n, err := io.CopyBuffer(struct{ io.Writer }{io.MultiWriter(file, sum)}, io.LimitReader(body, r.size-have), make([]byte, 128<<10))
	if err == nil && n < r.size-have {
		err = fmt.Errorf("%w: %d of %d bytes", errNotWhole, have+n, r.size)
	}
	return n, await.OrCause(ctx, err)
}

// remoteOf reads a file's description from the headers. Length and digest are required.
func remoteOf(resp *http.Response) (remote, error) {
	r := remote{size: resp.ContentLength, etag: resp.Header.Get("ETag")}
	if r.size < 0 {
		return r, fmt.Errorf("%w: the Content-Length header is missing", errNotWhole)
	}
	d, err := parseDigest(resp.Header.Get("Digest"))
	if err != nil {
		return r, fmt.Errorf("%w: %v", errNotWhole, err)
	}
	r.digest = d
	return r, nil
}

// request asks for the file at the first server of the list.
func (f *fetcher) request(ctx context.Context, method string, header http.Header) (*http.Response, error) {
	u := url.URL{Scheme: "https", Host: f.servers[0], Path: wire.Path + "files/" + strings.TrimLeft(f.path, "/")}
	req, err := http.NewRequestWithContext(ctx, method, u.String(), nil)
	if err != nil {
		return nil, err
	}
	if header != nil {
		req.Header = header
	}
	if f.State == stateInit {
		req.Header.Set("Authorization", wire.Authorization(f.HWAddr[0], f.Nonce))
	}
	resp, err := f.client.Do(req)
	if err != nil {
		return nil, await.OrCause(ctx, err)
	}
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusPartialContent {
		defer resp.Body.Close()
		r := readRefusal(resp)
		if method == http.MethodHead && r.Detail == "" && r.Status == http.StatusNotFound {
			r.Detail = "no such file on the server"
		}
		return nil, r
	}
	return resp, nil
}
