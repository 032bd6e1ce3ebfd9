//go:build faults

package session

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"time"
)

// Environment variables of the build for fault tests: a seed, and the fractions (0 to 1) of RESULT and ACK
// frames that are dropped and that are sent twice.
const (
	faultSeed   = "DOMINION_FAULTS_SEED"
	faultDrop   = "DOMINION_FAULTS_DROP"
	faultDouble = "DOMINION_FAULTS_DOUBLE"
)

// copies returns how often a frame is written, so that answers and acknowledgements get lost or arrive
// twice. TLS over TCP never does that, but code that survives a connection that breaks at any moment must
// survive this too.
func copies(t Type) int {
	if t != TypeResult && t != TypeAck {
		return 1
	}
	return theFaults().copies()
}

// faultBusy names a file that exists. The first call of each session method on each session is then answered with
// call.Busy. That adds a line to the file, and so does the next call, or the end of a session without one. A line has
// "refused", "repeated" or "ended", the milliseconds since the refusal, process, session, peer, direction and method.
const faultBusy = "DOMINION_FAULTS_BUSY"

type sessionMethod struct {
	session *Session
	method  string
}

func (s *Session) feignsBusy(method string) bool {
	f, direction := theFaults(), Down
	if s.direction() == Down {
		direction = Up
	}
	if _, listed := FindMethod(direction, method); !listed || f.busyLog == nil {
		return false
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	key, began := sessionMethod{s, method}, time.Now()
	if conclude := f.refused[key]; conclude != nil {
		conclude("repeated")
		return false
	}

	write := func(state string) {
		waited := time.Since(began).Milliseconds()
		fmt.Fprintf(f.busyLog, "%s %d %d %p %s %d %s\n", state, waited, os.Getpid(), s, s.peer.Name, direction, method)
	}
	write("refused")

	var once sync.Once
	conclude := func(state string) { once.Do(func() { write(state) }) }
	f.refused[key] = conclude
	go func() {
		<-s.Done()
		conclude("ended")
	}()
	return true
}

var theFaults = sync.OnceValue(func() *faults {
	f, err := newFaults(os.Getenv)
	if err != nil {
		panic(err) // a fault test must not run silently without faults
	}
	return f
})

type faults struct {
	drop, double float64
	busyLog      *os.File

	mu      sync.Mutex
	rand    *rand.Rand
	refused map[sessionMethod]func(state string) // Each function writes the second line of a refusal.
}

func newFaults(getenv func(string) string) (*faults, error) {
	f := &faults{refused: map[sessionMethod]func(string){}}
	if path := getenv(faultBusy); path != "" {
		var err error
		if f.busyLog, err = os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0); err != nil {
			return nil, fmt.Errorf("%s: %w", faultBusy, err)
		}
	}
	for _, v := range []struct {
		name string
		to   *float64
	}{{faultDrop, &f.drop}, {faultDouble, &f.double}} {
		s := getenv(v.name)
		if s == "" {
			continue
		}
		p, err := strconv.ParseFloat(s, 64)
		if err != nil || !(p >= 0 && p <= 1) {
			return nil, fmt.Errorf("%s=%q: expected a number from 0 to 1", v.name, s)
		}
		*v.to = p
	}
	var seed uint64
	if s := getenv(faultSeed); s != "" {
		var err error
		if seed, err = strconv.ParseUint(s, 10, 64); err != nil {
			return nil, fmt.Errorf("%s: %w", faultSeed, err)
		}
	}
	f.rand = rand.New(rand.NewPCG(seed, seed)) // must be reproducible, not secret
	return f, nil
}

func (f *faults) copies() int {
	f.mu.Lock()
	p := f.rand.Float64()
	f.mu.Unlock()
	switch {
	case p < f.drop:
		return 0
	case p < f.drop+f.double:
		return 2
	}
	return 1
}
