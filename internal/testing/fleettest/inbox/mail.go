// Package inbox has a mail server and a web receiver on loopback, which keep what they accept.
package inbox

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"io"
	"mime/quotedprintable"
	"net"
	"net/mail"
	"net/textproto"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// Mail is a mail server. Set its fields before Start.
type Mail struct {
	Cert     *tls.Certificate // With it the server offers STARTTLS.
	Implicit bool             // The server speaks TLS from the first byte.
	Auth     string           // The server demands this login, PLAIN or LOGIN, as ops with the password swordfish.
	NeedsTLS bool             // NeedsTLS makes the server offer no login and take no mail before STARTTLS.
	Silent   bool             // The server never greets.
	// Refuse returns the reply to a command that it refuses, or "". It may be nil.
	Refuse func(command string) string

	Address string // Start sets it.

	mu    sync.Mutex
	mails []Message
}

// Message is an accepted mail.
type Message struct {
	Recipient, Subject, Body string
	Encrypted                bool
}

// Start serves until the test ends.
func (m *Mail) Start(t testing.TB) *Mail {
	t.Helper()
	return m.StartOn(t, listenOnLoopback(t))
}

func listenOnLoopback(t testing.TB) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return ln
}

// StartOn is Start with a given listener.
func (m *Mail) StartOn(t testing.TB, ln net.Listener) *Mail {
	t.Cleanup(func() { ln.Close() })
	m.Address = ln.Addr().String()
	go func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			go m.serve(conn)
		}
	}()
	return m
}

// For returns the mails of a recipient, oldest first.
func (m *Mail) For(recipient string) []Message {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(m.mails), func(one Message) bool { return one.Recipient != recipient })
}

// session is one connection to the server.
type session struct {
	*Mail
	text                *textproto.Conn
	encrypted, loggedIn bool
	recipients          []string
}

func (m *Mail) serve(conn net.Conn) {
	defer conn.Close()
	if m.Silent {
		io.Copy(io.Discard, conn)
		return
	}
	s := &session{Mail: m, text: textproto.NewConn(conn)}
	if m.Implicit {
		s.startTLS(conn)
	}
	for reply := "220 inbox"; s.text.PrintfLine("%s", reply) == nil; {
		if reply == "220 go on" {
			s.startTLS(conn)
		}
		line, err := s.text.ReadLine()
		if err != nil {
			return
		}
		reply = s.answer(line)
	}
}

func (s *session) startTLS(conn net.Conn) {
	config := &tls.Config{Certificates: []tls.Certificate{*s.Cert}}
	s.text, s.encrypted = textproto.NewConn(tls.Server(conn, config)), true
}

func (s *session) answer(line string) string {
	if s.Refuse != nil {
		if reply := s.Refuse(line); reply != "" {
			return reply
		}
	}
	switch verb, rest, _ := strings.Cut(line, " "); {
	case verb == "EHLO":
		reply := "250-inbox\r\n"
		if s.Cert != nil && !s.encrypted {
			reply += "250-STARTTLS\r\n"
		}
		if s.Auth != "" && (s.encrypted || !s.NeedsTLS) {
			reply += "250-AUTH " + s.Auth + "\r\n"
		}
		return reply + "250 8BITMIME"
	case verb == "STARTTLS":
		return "220 go on"
	case verb == "MAIL" && s.NeedsTLS && !s.encrypted:
		return "530 5.7.0 STARTTLS first"
	case verb == "AUTH":
		return s.logIn(rest)
	case verb == "MAIL" && s.Auth != "" && !s.loggedIn:
		return "530 5.7.0 Authentication required"
	case verb == "RCPT":
		s.recipients = append(s.recipients, strings.Trim(strings.TrimPrefix(rest, "TO:"), "<>"))
	case verb == "DATA":
		return s.readMail()
	case verb == "QUIT":
		return "221 bye"
	}
	return "250 ok"
}

func (s *session) logIn(words string) string {
	encode := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	ask := func(prompt string) string {
		s.text.PrintfLine("334 %s", encode(prompt))
		line, _ := s.text.ReadLine()
		return line
	}
	switch method, given, _ := strings.Cut(words, " "); method {
	default:
		return "504 5.7.4 Unrecognized authentication type"
	case "PLAIN":
		s.loggedIn = s.Auth == method && given == encode("\x00ops\x00swordfish")
	case "LOGIN":
		s.loggedIn = s.Auth == method && ask("Username:") == encode("ops") && ask("Password:") == encode("swordfish")
	}
	if !s.loggedIn {
		return "535 5.7.8 Authentication failed"
	}
	return "235 ok"
}

func (s *session) readMail() string {
	s.text.PrintfLine("354 go on")
	msg, err := mail.ReadMessage(s.text.DotReader())
	if err != nil {
		return "554 " + err.Error()
	}
	body, err := io.ReadAll(quotedprintable.NewReader(msg.Body))
	if err != nil {
		return "554 " + err.Error()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, to := range s.recipients {
		s.mails = append(s.mails, Message{to, msg.Header.Get("Subject"), string(body), s.encrypted})
	}
	return "250 ok"
}

// SelfSigned returns a certificate that names no host, and the same in PEM format.
func SelfSigned(t testing.TB) (cert *tls.Certificate, text string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	block := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, string(block)
}
