//go:build system

package systemtest_test

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"dominion/api/apipb"
	rt "dominion/internal/trust/roster/rostertest"
)

// A forgingFront is a server with the overlord's key, which forges the real overlord's answers. It passes on orders and
// questions. For all other RPCs it invents the answer, so commands can be repeated and change nothing.
type forgingFront struct {
	forger
	address          string
	overlord         string
	asPerson, asRoot *http.Transport
	asked            sync.Map               // It has the full name of each RPC that a client has called.
	output           atomic.Pointer[[]byte] // If it is set, it replaces the live output of machines.
}

func (s *site) startForgingFront(u *user) *forgingFront {
	key, cert, _ := u.dial().Signer()
	f := &forgingFront{overlord: s.address}
	f.use(forgery{})
	f.asPerson = &http.Transport{DisableCompression: true, TLSClientConfig: &tls.Config{
		InsecureSkipVerify: true, Certificates: []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: key}},
	}}
	f.asRoot = &http.Transport{DisableCompression: true}
	f.asRoot.DialTLSContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", s.state+"/overlord.sock")
	}

	server := httptest.NewUnstartedServer(f)
	chain := [][]byte{s.certs("tls.crt")[0].Raw, s.certs("ca/root.crt")[0].Raw}
	server.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: chain, PrivateKey: s.key("tls.key")}}}
	server.EnableHTTP2 = true
	server.StartTLS()
	s.t.Cleanup(server.Close)
	f.address = server.Listener.Addr().String()
	return f
}

// chooseTransport returns nil for an RPC whose answer is invented. Root may read everything.
func (f *forgingFront) chooseTransport(rpc protoreflect.MethodDescriptor) *http.Transport {
	options, _ := rpc.Options().(*descriptorpb.MethodOptions)
	switch {
	case slices.Contains([]protoreflect.Name{"Call", "RollOut", "Ping", "Watch", "Heartbeat"}, rpc.Name()):
		return f.asPerson
	case options.GetIdempotencyLevel() == descriptorpb.MethodOptions_NO_SIDE_EFFECTS,
		slices.Contains([]protoreflect.Name{"CheckPolicy", "LateResults", "ReadRequestFile"}, rpc.Name()):
		return f.asRoot
	}
	return nil
}

// ServeHTTP implements http.Handler for the protocol Connect, with binary messages.
func (f *forgingFront) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r.URL.Scheme, r.URL.Host = "https", f.overlord
	r.Header.Del("Accept-Encoding") // A compressed answer could not be forged.
	r.Header.Del("Connect-Accept-Encoding")
	name := protoreflect.FullName(strings.ReplaceAll(r.URL.Path[1:], "/", "."))
	found, _ := protoregistry.GlobalFiles.FindDescriptorByName(name)
	rpc, ok := found.(protoreflect.MethodDescriptor)
	if !ok {
		f.serveUpload(w, r)
		return
	}
	f.asked.Store(name, nil)
	a := forgedAnswer{f, w, rpc}
	w.Header().Set("Content-Type", "application/proto")
	if rpc.IsStreamingServer() {
		w.Header().Set("Content-Type", "application/connect+proto")
	}
	if f.fails(string(rpc.Name())) {
		a.sendError()
		return
	}

	if transport := f.chooseTransport(rpc); transport != nil {
		if resp, err := transport.RoundTrip(r); err == nil {
			defer resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				a.passOn(resp)
				return
			}
		}
	}
	a.send(nil, true)
	if rpc.IsStreamingServer() {
		a.sendEnvelope(endOfStream, []byte("{}"))
	}
}

func (f *forgingFront) serveUpload(w http.ResponseWriter, r *http.Request) {
	if f.fails("Upload") {
		w.WriteHeader(http.StatusConflict)
		json.NewEncoder(w).Encode(map[string]any{"code": 1, "detail": fullPoison})
		return
	}
	if resp, err := f.asPerson.RoundTrip(r); err == nil {
		defer resp.Body.Close()
		w.WriteHeader(resp.StatusCode)
		io.Copy(w, resp.Body)
	}
}

// endOfStream is the flag of a stream's last envelope, which has JSON.
const endOfStream = 2

// A forgedAnswer is the answer to one request. It ignores a client that has left.
type forgedAnswer struct {
	front *forgingFront
	w     http.ResponseWriter
	rpc   protoreflect.MethodDescriptor
}

func (a forgedAnswer) passOn(resp *http.Response) {
	maps.Copy(a.w.Header(), resp.Header)
	a.w.Header().Del("Content-Length")
	if !a.rpc.IsStreamingServer() {
		body, _ := io.ReadAll(resp.Body)
		a.send(body, false)
		return
	}
	for header := make([]byte, 5); ; {
		if _, err := io.ReadFull(resp.Body, header); err != nil {
			return
		}
		body := make([]byte, binary.BigEndian.Uint32(header[1:]))
		if _, err := io.ReadFull(resp.Body, body); err != nil {
			return
		}
		if header[0] == endOfStream {
			a.sendEnvelope(endOfStream, body)
		} else {
			a.send(body, false)
		}
	}
}

func (a forgedAnswer) send(honest []byte, isInvented bool) {
	m := rt.Must(protoregistry.GlobalTypes.FindMessageByName(a.rpc.Output().FullName())).New().Interface()
	if err := proto.Unmarshal(honest, m); err != nil {
		panic(err)
	}
	a.front.forge(m, isInvented)
	if event, ok := m.(*apipb.CallEvent); ok && event.GetOutput() != nil && a.front.output.Load() != nil {
		event.GetOutput().Data = *a.front.output.Load()
	}

	if body := rt.Must(proto.Marshal(m)); a.rpc.IsStreamingServer() {
		a.sendEnvelope(0, body)
	} else {
		a.w.Write(body)
	}
}

func (a forgedAnswer) sendError() {
	failure := map[string]string{"code": "failed_precondition", "message": fullPoison}
	if a.rpc.IsStreamingServer() {
		a.sendEnvelope(endOfStream, rt.Must(json.Marshal(map[string]any{"error": failure})))
		return
	}
	a.w.Header().Set("Content-Type", "application/json")
	a.w.WriteHeader(http.StatusBadRequest)
	json.NewEncoder(a.w).Encode(failure)
}

func (a forgedAnswer) sendEnvelope(flags byte, body []byte) {
	a.w.Write(append(binary.BigEndian.AppendUint32([]byte{flags}, uint32(len(body))), body...))
	http.NewResponseController(a.w).Flush()
}
