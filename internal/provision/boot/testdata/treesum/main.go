// Treesum prints a line for each file below a directory, with everything that an image must preserve. It
// shares no code with the product. It skips holes, so a huge sparse file costs nothing.
//
//	treesum DIR [PATH TO SKIP...]
package main

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

func main() {
	check(os.Chdir(os.Args[1]))
	check(filepath.WalkDir(".", func(name string, e fs.DirEntry, err error) error {
		switch skip := slices.Contains(os.Args[2:], name); {
		case skip && e.IsDir():
			return fs.SkipDir
		case err == nil && !skip && name != ".":
			fmt.Println(describe(name))
		}
		return err
	}))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func describe(name string) string {
	var st syscall.Stat_t
	check(syscall.Lstat(name, &st))
	line := fmt.Sprintf("%+q %o %d:%d", name, st.Mode, st.Uid, st.Gid)
	switch st.Mode & syscall.S_IFMT {
	case syscall.S_IFLNK:
		to, err := os.Readlink(name)
		check(err)
		return line + " -> " + to
	case syscall.S_IFREG:
		line += fmt.Sprintf(" size=%d links=%d time=%d sha256=%x", st.Size, st.Nlink, st.Mtim.Sec, content(name))
	}
	return line + attributes(name)
}

// content hashes the offset and the bytes of each block that is not zero.
func content(name string) []byte {
	const seekData = 3
	f, err := os.Open(name)
	check(err)
	defer f.Close()
	sum, block, zero := sha256.New(), make([]byte, 1<<16), make([]byte, 1<<16)
	for at := int64(0); ; at += int64(len(block)) {
		if at, err = syscall.Seek(int(f.Fd()), at, seekData); err == syscall.ENXIO {
			return sum.Sum(nil)
		}
		check(err)
		at -= at % int64(len(block))
		n, err := f.ReadAt(block, at)
		if err != io.EOF {
			check(err)
		}
		if !bytes.Equal(block[:n], zero[:n]) {
			fmt.Fprintln(sum, at)
			sum.Write(block[:n])
		}
	}
}

func attributes(name string) (text string) {
	buf := make([]byte, 1<<16)
	n, err := syscall.Listxattr(name, buf)
	check(err)
	for _, key := range slices.Sorted(strings.FieldsFuncSeq(string(buf[:n]), func(r rune) bool { return r == 0 })) {
		n, err := syscall.Getxattr(name, key, buf)
		check(err)
		text += fmt.Sprintf(" %s=%x", key, buf[:n])
	}
	return text
}
