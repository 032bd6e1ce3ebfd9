package blob

import (
	"bytes"
	"io/fs"
	"os"
	"syscall"
)

// block is the unit in which zeros become holes.
const block = 4096

var zeros [block]byte

// WriteSparse writes b at offset, which must be the end of the file. It skips each block, or the part of a
// block within b, that is all zeros. These become holes, which take no disk space.
func WriteSparse(f *os.File, b []byte, offset int64) error {
	hole := false
	for len(b) > 0 {
		zero, n := zeroRun(b, offset)
		if hole = zero; !zero {
			if _, err := f.WriteAt(b[:n], offset); err != nil {
				return err
			}
		}
		b, offset = b[n:], offset+int64(n)
	}
	if hole { // the file's size must include the trailing hole
		return f.Truncate(offset)
	}
	return nil
}

// zeroRun returns the length of the leading blocks of b that are all zero, or all not zero.
func zeroRun(b []byte, offset int64) (zero bool, n int) {
	for n < len(b) {
		end := min(n+block-int((offset+int64(n))%block), len(b))
		z := bytes.Equal(b[n:end], zeros[:end-n])
		if n > 0 && z != zero {
			return zero, n
		}
		zero, n = z, end
	}
	return zero, n
}

// Sparse reports whether a file has holes.
func Sparse(info fs.FileInfo) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && st.Blocks*512 < info.Size()
}
