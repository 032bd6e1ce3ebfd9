// Logind stands in for the system bus and systemd-logind in a test's image. It exits when a restart is due.
package main

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"log"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/godbus/dbus/v5"
)

func main() {
	ln, err := net.Listen("unix", "/run/dbus/system_bus_socket")
	if err != nil {
		log.Fatal(err)
	}
	var due atomic.Uint64 // It counts microseconds, and is zero without a plan.
	go func() {
		for {
			if conn, err := ln.Accept(); err == nil {
				go serve(conn, &due)
			}
		}
	}()
	for now := range time.Tick(500 * time.Millisecond) {
		if at := due.Load(); at != 0 && uint64(now.UnixMicro()) >= at {
			return
		}
	}
}

func serve(conn net.Conn, due *atomic.Uint64) {
	defer conn.Close()
	in := bufio.NewReader(conn)
	for line, err := in.ReadString('\n'); err == nil && line != "BEGIN\r\n"; line, err = in.ReadString('\n') {
		switch {
		case strings.Contains(line, "AUTH EXTERNAL"):
			fmt.Fprintf(conn, "OK %032d\r\n", 0)
		case strings.Contains(line, "AUTH"):
			fmt.Fprint(conn, "REJECTED EXTERNAL\r\n")
		default:
			fmt.Fprint(conn, "ERROR\r\n")
		}
	}
	for {
		call, err := dbus.DecodeMessage(in)
		if err != nil {
			return
		}
		reply := dbus.Message{Type: dbus.TypeMethodReply, Body: answer(call, due)}
		reply.Headers = map[dbus.HeaderField]dbus.Variant{
			dbus.FieldReplySerial: dbus.MakeVariant(call.Serial()),
			dbus.FieldSignature:   dbus.MakeVariant(dbus.SignatureOf(reply.Body...)),
		}
		if reply.Body == nil {
			reply.Type = dbus.TypeError
			reply.Headers[dbus.FieldErrorName] = dbus.MakeVariant("org.freedesktop.DBus.Error.ServiceUnknown")
		}
		if reply.EncodeTo(conn, binary.LittleEndian) != nil {
			return
		}
	}
}

func answer(call *dbus.Message, due *atomic.Uint64) []any {
	switch call.Headers[dbus.FieldMember].Value() {
	case "Hello", "SetWallMessage":
		return []any{":1.1"}
	case "ListInhibitors":
		return []any{[]struct {
			What, Who, Why, Mode string
			UID, PID             uint32
		}{}}
	case "ScheduleShutdown":
		due.Store(call.Body[1].(uint64))
		return []any{true}
	case "CancelScheduledShutdown":
		return []any{due.Swap(0) != 0}
	case "Get":
		if call.Body[1] == "ScheduledShutdown" {
			return []any{dbus.MakeVariant(struct {
				Kind string
				At   uint64
			}{"reboot", due.Load()})}
		}
	}
	return nil
}
