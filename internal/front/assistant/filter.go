package assistant

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
)

const maxRequest = 2 << 20 // bytes of one message from the client

// messageFilter passes on the lines that are one JSON-RPC message each, and answers the others with an error. The SDK
// would end the session after such a line.
type messageFilter struct {
	in      *bufio.Reader
	out     io.Writer
	pending []byte // It is the unread rest of a valid line.
}

func newMessageFilter(in io.Reader, out io.Writer) *messageFilter {
	return &messageFilter{in: bufio.NewReaderSize(in, maxRequest), out: out}
}

// Read implements io.Reader.
func (f *messageFilter) Read(p []byte) (int, error) {
	for len(f.pending) == 0 {
		if err := f.readLine(); err != nil && len(f.pending) == 0 {
			return 0, err
		}
	}
	n := copy(p, f.pending)
	f.pending = f.pending[n:]
	return n, nil
}

func (f *messageFilter) readLine() error {
	line, err := f.in.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		for errors.Is(err, bufio.ErrBufferFull) {
			_, err = f.in.ReadSlice('\n')
		}
		return cmp.Or(f.refuse(nil, jsonrpc.CodeInvalidRequest, "the message is too large: the limit is 2 MiB"), err)
	}

	line = bytes.TrimSpace(bytes.TrimPrefix(line, []byte("\ufeff")))
	if len(line) == 0 {
		return err
	}
	if !json.Valid(line) {
		return cmp.Or(f.refuse(nil, jsonrpc.CodeParseError, "the line is not valid JSON"), err)
	}
	if _, invalid := jsonrpc.DecodeMessage(line); invalid != nil || line[0] != '{' {
		return cmp.Or(f.refuse(line, jsonrpc.CodeInvalidRequest, "the line is not a single JSON-RPC 2.0 message"), err)
	}
	f.pending = append(bytes.Clone(line), '\n')
	return err
}

// refuse answers with the id of the line, if it has a short one.
func (f *messageFilter) refuse(line []byte, code int, text string) error {
	var request struct{ ID json.RawMessage }
	if json.Unmarshal(line, &request) != nil || !isID(request.ID) {
		request.ID = json.RawMessage("null")
	}
	_, err := fmt.Fprintf(f.out, `{"jsonrpc":"2.0","id":%s,"error":{"code":%d,"message":%q}}`+"\n", request.ID, code, text)
	return err
}

// isID reports whether some JSON is a short string or number.
func isID(text []byte) bool {
	const maxID = 100
	return len(text) > 0 && len(text) <= maxID && bytes.ContainsAny(text[:1], `"-0123456789`)
}
