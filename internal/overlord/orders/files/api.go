package files

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"
	"syscall"
	"time"

	"dominion/api/apierr"
	"dominion/blob"
	"dominion/call"
	"dominion/internal/deploy/upgrade"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/store/auditindex"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/bundle"
	"dominion/internal/work/callargs"
)

// uploadPatience is the idle timeout of an upload.
const uploadPatience = time.Minute

// Handler returns the HTTP handler for uploads. The caller must put it behind operator authentication.
func (sv *Service) Handler() http.Handler {
	mux := http.NewServeMux()
	handle := func(pattern string, f func(sv section, w http.ResponseWriter, r *http.Request) (any, error)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			out, err := any(nil), sv.maySend(r)
			if err == nil {
				out, err = f(sv.openSection(caller.From(r.Context()).Name), w, r)
			}
			sv.writeAnswer(w, r, out, err)
		})
	}
	handle("GET "+serving.PathFiles+"blobs/{digest}", section.has)
	handle("GET "+serving.PathFiles+"sizes/{size}", section.hasSize)
	handle("GET "+serving.PathFiles+"uploads/{id}", section.received)
	handle("PUT "+serving.PathFiles+"uploads/{id}", section.receive)
	handle("POST "+serving.PathFiles+"uploads/{id}", section.commit)
	handle("POST "+serving.PathFiles+"packs/{digest}", section.repack)
	handle("PUT "+serving.PathFiles+"blocks/{id}", section.receiveBlocks)
	handle("POST "+serving.PathFiles+"missing", section.findMissing)
	handle("POST "+serving.PathFiles+"batches/{id}", section.receiveBatch)
	return mux
}

// maySend returns an error unless the caller may copy files to, or run scripts on, at least one machine.
func (sv *Service) maySend(r *http.Request) error {
	c := caller.From(r.Context())
	may := func(method string) bool { return sv.access.Policy().Somewhere(c.Subject(), method) }
	if c.Local || may(callargs.MethodPut) || may(callargs.MethodScript) || may(upgrade.MethodUpgrade) {
		return nil
	}
	sv.access.AuditDenied(r.Context(), c, callargs.MethodPut, "", auditindex.DeniedUpload)
	return call.Errorf(call.Denied, "operator %q may not call %s on any machine", c.Name, callargs.MethodPut)
}

// fileError is the answer to a request that fails.
type fileError struct {
	Code   uint32 `json:"code"` // call.Code
	Detail string `json:"detail"`
}

func (sv *Service) writeAnswer(w http.ResponseWriter, r *http.Request, out any, err error) {
	status := http.StatusOK
	if err != nil {
		e, internal := apierr.ToPeer(err)
		if internal {
			sv.Log.Error("cannot accept the uploaded file", "path", truncate.Bytes(r.URL.Path, 100), "error", err)
		}
		status, out = http.StatusConflict, fileError{Code: uint32(call.CodeOf(err)), Detail: e.Message()}
	}
	b, err := json.Marshal(out)
	if err != nil {
		b = []byte("{}") // unreachable: these types always encode
	}
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Content-Length", strconv.Itoa(len(b)))
	w.WriteHeader(status)
	_, _ = w.Write(b) // fails only if the client has left
}

// haveFile reports how much of a file the overlord has.
type haveFile struct {
	Have int64 `json:"have"`           // bytes
	All  bool  `json:"all,omitempty"`  // the file is complete
	Some bool  `json:"some,omitempty"` // a file of the requested size exists
	// Packs tells a client that asks for a blob that this overlord takes packs.
	Packs bool `json:"packs,omitempty"`
	// Follows tells it that machines can read a file during its upload.
	Follows bool `json:"follows,omitempty"`
	// Lacks has the positions of the files that an outline names, and that are not here.
	Lacks []int `json:"lacks,omitempty"`
	// Blocks tells a client that asks for files that an upload may be compressed.
	Blocks bool `json:"blocks,omitempty"`
	// Missing answers a question for many files.
	Missing bundle.Answer `json:"missing,omitempty"`
}

func (sv section) has(_ http.ResponseWriter, r *http.Request) (any, error) {
	d, err := blob.ParseDigest(r.PathValue("digest"))
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	sv.resolveDoubt(r.Context(), d)
	n, ok := sv.Blobs.Claim(d)
	// A file that may not fit is uploaded first, so that it fails before any machine has an order.
	size, err := strconv.ParseInt(r.URL.Query().Get("size"), 10, 64)
	follows := err == nil && sv.Parent == nil && sv.Blobs.CanHold(size)
	return haveFile{Have: n, All: ok, Packs: true, Follows: follows, Blocks: true}, nil
}

func (sv section) hasSize(_ http.ResponseWriter, r *http.Request) (any, error) {
	n, err := strconv.ParseInt(r.PathValue("size"), 10, 64)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "the size is not a number")
	}
	return haveFile{Some: sv.Blobs.HasSize(n), Blocks: true}, nil
}

// uploadNumber parses the number that a client has chosen for an upload or a batch.
func uploadNumber(r *http.Request) ([]byte, error) {
	const size = len(blob.UploadID{})
	number, err := hex.DecodeString(r.PathValue("id"))
	if err != nil || len(number) != size {
		return nil, call.Errorf(call.Invalid, "the upload ID must be %d hexadecimal digits", 2*size)
	}
	return number, nil
}

// uploadID parses the id of an upload. Each operator has a separate namespace of ids.
func uploadID(r *http.Request) (blob.UploadID, error) {
	number, err := uploadNumber(r)
	return blob.UploadOf(caller.From(r.Context()).Name, number), err
}

func (sv section) received(_ http.ResponseWriter, r *http.Request) (any, error) {
	id, err := uploadID(r)
	if err != nil {
		return nil, err
	}
	return haveFile{Have: sv.Blobs.Received(id)}, nil
}

func (sv section) receive(w http.ResponseWriter, r *http.Request) (any, error) {
	return sv.appendToUpload(r, readBody(w, r))
}

func (sv section) receiveBlocks(w http.ResponseWriter, r *http.Request) (any, error) {
	return sv.appendToUpload(r, expandBody(w, r))
}

func (sv section) appendToUpload(r *http.Request, body io.Reader) (any, error) {
	id, err := uploadID(r)
	if err != nil {
		return nil, err
	}
	offset, err := strconv.ParseInt(r.URL.Query().Get("offset"), 10, 64)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "the offset is not a number")
	}
	n, err := sv.Blobs.ReceiveFrom(r.Context(), ownerOf(r), id, offset, body)
	return haveFile{Have: n}, explainMalformed(explainNoRoom(err))
}

// ownerOf returns the operator whose share an upload uses. Root on this host has no limit.
func ownerOf(r *http.Request) string {
	if c := caller.From(r.Context()); !c.Local {
		return c.Name
	}
	return ""
}

func explainNoRoom(err error) error {
	switch {
	case errors.Is(err, blob.ErrNoRoom): // Busy would make the client send it all again.
		return call.Errorf(call.Failed, "the overlord dropped the file: %s; free some space there, or set blobs.max and blobs.keep_free in overlord.yaml", call.DetailOf(err))
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return call.Errorf(call.Failed, "the overlord's disk is full; free some space there")
	}
	return err
}

func (sv section) commit(_ http.ResponseWriter, r *http.Request) (any, error) {
	id, err := uploadID(r)
	if err != nil {
		return nil, err
	}
	d, err := blob.ParseDigest(r.URL.Query().Get("digest"))
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	size, err := strconv.ParseInt(r.URL.Query().Get("size"), 10, 64)
	if err != nil || size < 0 {
		return nil, call.Errorf(call.Invalid, "the size is not a number")
	}
	sv.resolveDoubt(r.Context(), d) // The store would keep a damaged file, and discard the upload.
	return haveFile{Have: size, All: true}, explainNoRoom(sv.commitClaimed(id, d, size))
}

// commitClaimed stores an upload for the order that its operator is about to send.
func (sv section) commitClaimed(id blob.UploadID, d blob.Digest, size int64) error {
	defer sv.Blobs.Pin([]blob.Digest{d})()
	err := sv.Blobs.Commit(id, d, size)
	if err == nil {
		sv.Blobs.Claim(d)
	}
	return err
}

// idleReader reads a request body with an idle timeout.
type idleReader struct {
	io.Reader
	control *http.ResponseController
}

// Read implements io.Reader.
func (s *idleReader) Read(p []byte) (int, error) {
	_ = s.control.SetReadDeadline(time.Now().Add(uploadPatience)) // HTTP/1 and HTTP/2 both support it
	return s.Reader.Read(p)
}
