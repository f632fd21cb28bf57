package snapshot

import (
	"bufio"
	"crypto/rand"
	"crypto/sha256"
	"os"
	"strings"
	"time"
)

// attributeStamp is the name of an entry's attribute that identifies the version of the file that was read. Its value is the
// bootID, followed by the file's device, inode and ctime as numbers. The next snapshot does not read the file if these and its
// size are the same. The ctime is 0 if a later write might not have changed it.
const attributeStamp = "KONTIKI.stamp"

// bootID identifies this machine and its current boot. A stamp from another boot proves nothing: device numbers may have
// changed, and after a power failure a file can have new content but its old ctime, because fdatasync does not write
// timestamps. Tests change it.
var bootID = func() string {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil || len(id) == 0 {
		id = []byte(rand.Text()) // matches no stamp
	}
	sum := sha256.Sum256(id)
	return string(sum[:8])
}

func (s *scanner) stamp(id inode, f *scannedFile) string {
	var ctime int64
	if f.settled {
		ctime = f.ctime
	}
	return string(appendNumbers([]byte(s.boot), int64(id.dev), int64(id.ino), ctime))
}

// inherit reads a file of the previous snapshot from the request.
func (s *scanner) inherit(d *decoder) {
	numbers, sameBoot := strings.CutPrefix(d.string(), s.boot)
	f := &scannedFile{size: d.number(maxSize), noXattrs: d.signed() == 0}
	count := d.number(maxSize)
	f.blocks = make([]scannedBlock, 0, min(count, 1<<20))
	for r := range d.runs(f.size, s.encoder.ids.len) {
		for i := range r.count {
			f.blocks = append(f.blocks, scannedBlock{index: r.index + int64(i), number: r.first + i})
		}
	}
	stamp := decoder{r: bufio.NewReaderSize(strings.NewReader(numbers), 0)}
	id := inode{uint64(stamp.signed()), uint64(stamp.signed())}
	f.ctime = stamp.signed()
	f.settled, f.partial = f.ctime != 0, int64(len(f.blocks)) != count
	if sameBoot && stamp.err == nil {
		s.files[id] = f
	}
}

// clockSlack allows for the coarse clock that file timestamps come from. Tests change it.
var clockSlack = time.Second

// outdated reports whether a write at or after now is certain to get a later timestamp than ctime.
func outdated(ctime int64, now time.Time) bool {
	slack := clockSlack
	if ctime%1e9 == 0 { // the file system may store only whole seconds, as ext4 does with 128-byte inodes
		slack += time.Second
	}
	return ctime < now.Add(-slack).UnixNano()
}
