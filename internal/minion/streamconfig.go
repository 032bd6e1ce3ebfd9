package minion

import (
	"crypto/tls"
)

func (s *settings) setStreams(c Config) (err error) {
	s.streams, err = bound("max_streams", c.MaxStreams, max(s.running/2, 1), s.running)
	return err
}

// streamCertificate returns the certificate that operators see in a stream through an overlord.
func (d *daemon) streamCertificate(overlord string) (*tls.Certificate, error) {
	if d.cert != nil {
		return d.cert(), nil
	}
	d.mu.Lock()
	c := d.certs[overlord]
	d.mu.Unlock()
	if c == nil { // the overlord shares the store of one that this machine enrolled with
		return d.anyCertificate()
	}
	return c.tls, nil
}
