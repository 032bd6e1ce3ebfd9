package sqlite

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"

	"dominion/internal/sys/linux"
)

// MeasureLog returns the bytes of the write-ahead log.
func (l *sqliteLink) MeasureLog() int64 {
	info, err := os.Stat(l.path + "-wal")
	if err != nil {
		return 0
	}
	return info.Size()
}

// MeasureFreePages returns the bytes of the pages that deleted rows have left, and that still take space on the disk.
func (l *sqliteLink) MeasureFreePages(ctx context.Context) int64 {
	const query = "SELECT freelist_count * page_size FROM pragma_freelist_count, pragma_page_size"
	var unused int64
	var file syscall.Stat_t
	if l.conn.QueryRowContext(ctx, query).Scan(&unused) != nil || syscall.Stat(l.path, &file) != nil {
		return 0
	}
	holes := max(file.Size-file.Blocks*512, 0)
	return max(unused-holes, 0)
}

// ReleaseFreePages gives the space of the write-ahead log and of the free pages back to the disk. VACUUM would need
// room for two copies of the data. This needs none: the pages become holes in the file, whose length stays.
func (l *sqliteLink) ReleaseFreePages(ctx context.Context) error {
	if emptied, err := l.EmptyLog(ctx); !emptied {
		return errors.Join(errors.New("the write-ahead log cannot be emptied"), err)
	}
	if l.file == nil {
		file, err := os.OpenFile(l.path, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		l.file = file
	}

	// The file's list of free pages is the current one only while the log is empty and nobody else can write.
	if err := l.Begin(ctx, false); err != nil {
		return err
	}
	log, err := os.Stat(l.path + "-wal")
	if err == nil && log.Size() == 0 {
		err = punchFreePages(l.file)
	}
	return errors.Join(err, l.Rollback(ctx))
}

// punchFreePages makes a hole of each leaf of the freelist, whose content SQLite never uses. The list is a chain of
// trunk pages. Each has the number of the next one, the number of its leaves, and their page numbers. See "The
// Freelist" in sqlite.org/fileformat.html.
func punchFreePages(file *os.File) error {
	header := make([]byte, 40)
	if _, err := file.ReadAt(header, 0); err != nil {
		return err
	}
	pageSize := int64(binary.BigEndian.Uint16(header[16:]))
	if pageSize == 1 {
		pageSize = 1 << 16
	}

	trunk := readNumber(header, 32)
	pagesLeft := readNumber(header, 36)
	page := make([]byte, pageSize)
	for trunk != 0 {
		if _, err := file.ReadAt(page, (trunk-1)*pageSize); err != nil {
			return err
		}
		count := readNumber(page, 4)
		pagesLeft -= count + 1
		if pagesLeft < 0 || 8+4*count > pageSize {
			return fmt.Errorf("the list of free pages is damaged at page %d", trunk)
		}

		leaves := make([]int64, count)
		for i := range leaves {
			leaves[i] = readNumber(page, 8+4*i)
		}
		if err := punchPages(file, leaves, pageSize); err != nil {
			return err
		}
		trunk = readNumber(page, 0)
	}
	return nil
}

func readNumber(page []byte, offset int) int64 { return int64(binary.BigEndian.Uint32(page[offset:])) }

// punchPages makes one hole of each run of pages, because a block of the disk may be larger than a page.
func punchPages(file *os.File, pages []int64, pageSize int64) error {
	slices.Sort(pages)
	for len(pages) > 0 {
		run := 1
		for run < len(pages) && pages[run] == pages[run-1]+1 {
			run++
		}
		if err := linux.PunchHole(file, (pages[0]-1)*pageSize, int64(run)*pageSize); err != nil {
			return fmt.Errorf("release unused space in %s: %w", file.Name(), err)
		}
		pages = pages[run:]
	}
	return nil
}
