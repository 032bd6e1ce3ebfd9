// Package framelog has the commit and the recovery of the agent's append-only files: its journal and its audit log.
//
// Such a file is a header and then frames, one for each sync. A frame begins with four bytes of magic, of which the
// first is 0xd0, and then the length of its payload as a big-endian uint32. All else, with the checksum, is up to the
// file's owner. A crash can tear only the last frame, so a bad frame with more after it is damage.
package framelog
