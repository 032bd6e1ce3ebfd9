package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"
	"unicode/utf8"

	"dominion/call"
	"dominion/confd"
)

// MaxDocument is the size limit of a document in bytes, enough for about 30,000 instances. It is below
// confd's limit, because each change checks, stores and sends the whole document.
const MaxDocument = 64 << 20

// ErrDocument is wrapped by every error about an invalid document.
var ErrDocument = errors.New("not a valid cluster configuration")

// Document is one version of the cluster data. It is immutable and safe for concurrent use.
type Document struct {
	top       *object // all members; for those below, only name and position count
	cluster   *object
	nodes     *table
	groups    *table
	instances *table
	disks     *table

	data []byte
}

// parts returns the members that a document keeps as separate tables.
func (d *Document) parts() map[string]**table {
	return map[string]**table{"nodes": &d.nodes, "nodegroups": &d.groups, "instances": &d.instances, "disks": &d.disks}
}

// Parse parses a config.data of Ganeti 3.0. It is as strict as confd.ParseConfig, and also refuses duplicate
// members and serials that are not written as integers. Every error wraps ErrDocument.
func Parse(data []byte) (*Document, error) {
	if len(data) > MaxDocument {
		return nil, fmt.Errorf("%w: too large: %d bytes (the limit is %d)", ErrDocument, len(data), MaxDocument)
	}
	if !utf8.Valid(data) {
		return nil, fmt.Errorf("%w: it is not valid UTF-8", ErrDocument)
	}
	if err := confd.CheckConfig(data); err != nil { // also limits the depth
		return nil, fmt.Errorf("%w: %w", ErrDocument, err)
	}
	var b bytes.Buffer
	if err := json.Compact(&b, data); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDocument, err)
	}
	d, err := read(b.Bytes())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDocument, err)
	}
	return d, nil
}

// read splits compact JSON, which must have the shape of a configuration, into a Document.
func read(data []byte) (*Document, error) {
	top, err := parseObject(data)
	if err != nil {
		return nil, err
	}
	d := &Document{top: top, data: data}
	if d.cluster, err = parseObject(top.get("cluster")); err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	for name, t := range d.parts() {
		if *t, err = parseTable(top.get(name)); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return d, d.check()
}

// Bytes returns the document as it is served, without white space. The caller must not modify it.
func (d *Document) Bytes() []byte { return d.data }

// Serial returns the cluster's serial number, which grows with every version.
func (d *Document) Serial() uint64 { return uint64(d.cluster.integer("serial_no")) }

// UUID returns the cluster's id, which never changes.
func (d *Document) UUID() string { return d.cluster.text("uuid") }

// Name returns the cluster's name.
func (d *Document) Name() string { return d.cluster.text("cluster_name") }

// Changed returns the time of the last change, or the zero time if there is none.
func (d *Document) Changed() time.Time {
	f, err := strconv.ParseFloat(string(d.cluster.get("mtime")), 64)
	if err != nil || f <= 0 || f > 1e11 {
		return time.Time{}
	}
	return time.UnixMicro(int64(f * 1e6))
}

// Apply applies the changes in order and returns the new version. Its serial is one higher, unless Raise
// asks for more. If nothing changes, Apply returns d itself. Errors of the changes carry codes of package
// call. If the new version is invalid or too large, the error wraps ErrDocument.
func (d *Document) Apply(now time.Time, changes ...Change) (*Document, error) {
	e := &edit{next: d.clone(), now: stamp(now), touched: make(map[*object]bool)}
	for _, c := range changes {
		if err := c(e); err != nil {
			return nil, err
		}
	}
	if !e.changed {
		return d, nil
	}
	serial := max(d.Serial(), e.above)
	if serial >= MaxSerial {
		return nil, call.Errorf(call.TooMany, "the serial number has reached its maximum (%d)", serial)
	}
	n := e.next
	n.cluster.set("serial_no", encode(serial+1))
	n.cluster.set("mtime", e.now)
	n.top.set("serial_no", encode(n.top.integer("serial_no")+1))
	n.top.set("mtime", e.now)
	n.data = n.render()
	if len(n.data) > MaxDocument {
		return nil, fmt.Errorf("%w: the change would make it too large: %d bytes (the limit is %d)",
			ErrDocument, len(n.data), MaxDocument)
	}
	if err := confd.CheckConfig(n.data); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDocument, err)
	}
	return n, nil
}

// Change is one change of a document, for Apply.
type Change func(*edit) error

// edit is a version under construction. Its tables are copies, but their objects are shared with the old
// version. own returns a private copy of an object.
type edit struct {
	next    *Document
	now     raw
	changed bool
	above   uint64           // the new serial must exceed this
	touched map[*object]bool // private copies, which already have the new serial and mtime
}

// own returns a writable copy of the object under a key. The first call updates its serial_no and mtime.
func (e *edit) own(t *table, key string) *object {
	o := t.get(key)
	if o == nil || e.touched[o] {
		return o
	}
	o = o.clone()
	o.set("serial_no", encode(o.integer("serial_no")+1))
	o.set("mtime", e.now)
	t.put(key, o)
	e.touched[o], e.changed = true, true
	return o
}

// add puts a new object into a table.
func (e *edit) add(t *table, key string, v any) *object {
	o, err := parseObject(encode(v))
	if err != nil {
		panic(err) // a bug in this package
	}
	t.put(key, o)
	e.touched[o], e.changed = true, true
	return o
}

func (e *edit) remove(t *table, key string) {
	t.remove(key)
	e.changed = true
}

// Raise forces a new version with a serial higher than above.
func Raise(above uint64) Change {
	return func(e *edit) error {
		e.above, e.changed = max(e.above, above), true
		return nil
	}
}

// clone returns a document whose tables may be modified.
func (d *Document) clone() *Document {
	n := &Document{top: d.top.clone(), cluster: d.cluster.clone()}
	from := d.parts()
	for name, t := range n.parts() {
		*t = (*from[name]).clone()
	}
	return n
}

func (d *Document) render() []byte {
	parts := d.parts()
	dst := make([]byte, 0, len(d.data)+4096)
	dst = append(dst, '{')
	for i, m := range d.top.members {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = append(append(dst, m.key...), ':')
		switch t := parts[m.name]; {
		case t != nil:
			dst = (*t).append(dst)
		case m.name == "cluster":
			dst = d.cluster.append(dst)
		default:
			dst = append(dst, m.value...)
		}
	}
	return append(dst, '}')
}

// stamp formats a time as Ganeti does: seconds with a fraction.
func stamp(t time.Time) raw {
	return strconv.AppendFloat(nil, float64(t.UnixMicro())/1e6, 'f', -1, 64)
}

// newUUID returns a random (version 4) UUID, as Ganeti uses.
func newUUID() string { return confd.NewRsalt() }
