package call

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"log/slog"
	"strings"
	"time"
)

// JobID is a UUIDv7 (RFC 9562, section 5.7), so ids sort by creation time.
type JobID [16]byte

// NewJobID makes an id for a job ordered now.
func NewJobID(now time.Time) JobID {
	var id JobID
	rand.Read(id[6:]) // never fails (crypto/rand since Go 1.24)
	var ms [8]byte
	binary.BigEndian.PutUint64(ms[:], uint64(now.UnixMilli()))
	copy(id[:6], ms[2:])
	id[6] = id[6]&0x0f | 0x70
	id[8] = id[8]&0x3f | 0x80
	return id
}

// Time returns when the id was created, by its creator's clock.
func (id JobID) Time() time.Time {
	return time.UnixMilli(int64(binary.BigEndian.Uint64(append([]byte{0, 0}, id[:6]...))))
}

// String returns the canonical text, 36 characters, lower case.
func (id JobID) String() string {
	h := hex.EncodeToString(id[:])
	return h[:8] + "-" + h[8:12] + "-" + h[12:16] + "-" + h[16:20] + "-" + h[20:]
}

// LogValue implements slog.LogValuer, so that logs show String instead of sixteen numbers.
func (id JobID) LogValue() slog.Value { return slog.StringValue(id.String()) }

// IsZero reports whether id was never set.
func (id JobID) IsZero() bool { return id == JobID{} }

// ParseJobID reads what String wrote.
func ParseJobID(s string) (JobID, error) {
	var id JobID
	b, err := hex.DecodeString(strings.ReplaceAll(s, "-", ""))
	if err != nil || len(b) != len(id) || len(s) != 36 {
		return JobID{}, fmt.Errorf("%q is not a valid job id", s)
	}
	copy(id[:], b)
	if id.String() != strings.ToLower(s) {
		return JobID{}, fmt.Errorf("%q is not a valid job id", s)
	}
	return id, nil
}
