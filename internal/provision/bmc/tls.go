package bmc

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"io"
	"net"
	"strings"
	"syscall"

	"dominion/internal/sys/systemca"
)

// UntrustedError says that a BMC's certificate is neither pinned nor signed by a known CA. The BMC got no password.
type UntrustedError struct {
	Pin     string // of the certificate that the BMC shows
	Changed bool   // another certificate is pinned
}

func (e *UntrustedError) Error() string {
	if e.Changed {
		return "the BMC's certificate does not match the pinned fingerprint"
	}
	return "the BMC's certificate cannot be verified"
}

func pinOf(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.Raw)
	return pinPrefix + hex.EncodeToString(sum[:])
}

// handshakeError says that a BMC answers, but that there is no TLS connection.
type handshakeError struct{ text string }

func (e *handshakeError) Error() string { return "the TLS handshake with the BMC failed: " + e.text }

// tlsConfig returns the settings for this BMC. Many BMCs give their certificates a negative serial number, which
// crypto/x509 accepts only because go.mod says so.
func (c Controller) tlsConfig() *tls.Config {
	conf := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: c.Address.Host, RootCAs: systemca.Pool()}
	if c.Pin != "" {
		conf.InsecureSkipVerify = true // VerifyConnection compares the certificate with the pin
		conf.VerifyConnection = func(cs tls.ConnectionState) error {
			if pin := pinOf(cs.PeerCertificates[0]); pin != c.Pin {
				return &UntrustedError{Pin: pin, Changed: true}
			}
			return nil
		}
	}
	if c.Address.Cipher == cipherRSA {
		for _, suite := range tls.CipherSuites() {
			conf.CipherSuites = append(conf.CipherSuites, suite.ID)
		}
		for _, suite := range tls.InsecureCipherSuites() {
			if strings.HasPrefix(suite.Name, "TLS_RSA_WITH_AES_") {
				conf.CipherSuites = append(conf.CipherSuites, suite.ID)
			}
		}
	}
	return conf
}

// dialTLS connects to the BMC. It does the handshake itself, to tell its errors from those of the network.
func (c Controller) dialTLS(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	raw, err := (&net.Dialer{Timeout: dialTime}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, c.tlsConfig())
	if err = conn.HandshakeContext(ctx); err == nil {
		return conn, nil
	}
	raw.Close()
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return nil, c.explainHandshake(err)
}

func (c Controller) explainHandshake(err error) error {
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok && len(e.UnverifiedCertificates) > 0 {
		return &UntrustedError{Pin: pinOf(e.UnverifiedCertificates[0])}
	}
	if e, ok := errors.AsType[*UntrustedError](err); ok {
		return e
	}
	text := c.quote(err.Error())
	closed := errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)
	if closed {
		text = "the BMC closed the connection"
	}
	// Only their texts tell the alerts of crypto/tls apart.
	noCipher := closed || strings.Contains(text, "handshake failure") || strings.Contains(text, "insufficient security")
	switch _, plain := errors.AsType[tls.RecordHeaderError](err); {
	case plain:
		text = "this port does not speak TLS"
	case strings.Contains(text, "protocol version"):
		text += "; the BMC does not support TLS 1.2, so update its firmware or use IPMI"
	case noCipher && c.Address.Cipher == "":
		text += "; if the BMC supports only RSA key exchange, add ?cipher=rsa to its address"
	}
	return &handshakeError{text}
}
