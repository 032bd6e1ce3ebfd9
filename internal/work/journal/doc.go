// Package journal keeps on a machine's disk which jobs were started there and
// how they ended, so that a job runs at most once and no result is lost,
// even after a restart, a kill or a power cut.
//
// A Journal is one file, named journal, in a directory of its own. It only
// grows by whole frames. When more than half of it is dead, a compacted copy is
// written beside it and then replaces it. Numbers are
// big-endian, times Unix milliseconds, sums CRC-32C:
//
//	header: "DOMJRN1\n" | id (16) | i64 birth, 0: not set yet | i64 floor | u32 sum of the bytes before
//	frame:  "\xd0JR\n" | u32 length of payload | u32 sum of id, u64 offset of the frame in the file, length and payload | payload: (u32 length | record)…
//
//	started:  'S' | job (16) | i64 expiry of the order | u8 length | overlord | method
//	finished: 'F' | job (16) | u32 sum of the rest | u32 code | u64 microseconds | i64 when it ended | u16 length | detail | output
//	released: 'R' | job (16)
//	dropped:  'D' | job (16) | u32 code | i64 when it ended
//	birth:    'B' | i64 birth
//
// A finished record of the zero job is a memo: its output is what Options.Memo returned. Only the newest counts.
//
// One fdatasync makes one frame durable. Open cuts off a last frame that a crash left unfinished. A
// bad sum anywhere else is damage: the file is set aside and a new journal begun, with a new id and no
// birth, so that no overlord takes a missing job for one that never ran.
//
// Floor is the newest expiry among the forgotten jobs. Orders that expire no later are refused, so
// that setting the clock back cannot make a forgotten job run again. No job is forgotten while the
// clock is in doubt. Of several births, the latest one that is not in the future counts; the others
// came from wrong clocks.
//
// A bad last frame that has all its bytes may have been durable. It is cut off too, and the birth is
// forgotten, so that the jobs that it started do not start again.
//
// A job with a start but no end in the file was running when the machine, or its agent, went down.
// It ends with code Unknown and never runs again.
package journal
