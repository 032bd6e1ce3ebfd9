package standbyhosts

import (
	"net"
	"sync"
)

// port hands its connections to successive listeners, so that none is lost during a handover.
type port struct {
	net.Listener
	accepted chan accepted
	closed   chan struct{}
	once     sync.Once
}

type accepted struct {
	conn net.Conn
	err  error
}

// NewPort wraps ln so that a standby can use it first and the active overlord afterwards.
func NewPort(ln net.Listener) *port {
	p := &port{Listener: ln, accepted: make(chan accepted), closed: make(chan struct{})}
	go p.run()
	return p
}

func (p *port) run() {
	for {
		c, err := p.Listener.Accept()
		select {
		case p.accepted <- accepted{c, err}:
		case <-p.closed:
			if err == nil {
				c.Close()
			}
			return
		}
	}
}

// Accept implements net.Listener.
func (p *port) Accept() (net.Conn, error) { return p.next(nil) }

func (p *port) next(left <-chan struct{}) (net.Conn, error) {
	select {
	case a := <-p.accepted:
		return a.conn, a.err
	case <-left:
	case <-p.closed:
	}
	return nil, net.ErrClosed
}

// Close implements net.Listener.
func (p *port) Close() error {
	p.once.Do(func() { close(p.closed) })
	return p.Listener.Close()
}

// view returns a listener whose Close leaves the port open.
func (p *port) view() net.Listener { return &portView{port: p, left: make(chan struct{})} }

type portView struct {
	*port
	left chan struct{}
	once sync.Once
}

// Accept implements net.Listener.
func (v *portView) Accept() (net.Conn, error) { return v.next(v.left) }

// Close implements net.Listener.
func (v *portView) Close() error {
	v.once.Do(func() { close(v.left) })
	return nil
}
