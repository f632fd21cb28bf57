package snapshot

import (
	"hash/maphash"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"kontiki/internal/volume"
)

// compare reports, for each of a file's known blocks, whether it is unchanged. It accounts for most of the pause, so it reads
// in parallel.
func (s *scanner) compare(file *os.File, f *scannedFile) []bool {
	same := make([]bool, len(f.blocks))
	var next atomic.Int64
	read := func(r reader, progress func()) {
		for {
			progress()
			i := int(next.Add(readBlocks)) - readBlocks
			if i >= len(same) {
				return
			}
			for end := min(i+readBlocks, len(same)); i < end; {
				n := 1 // the number of adjacent blocks
				for i+n < end && f.blocks[i+n].index == f.blocks[i].index+int64(n) {
					n++
				}
				at := f.blocks[i].index * blockSize
				got, _ := file.ReadAt(r.buf[:max(min(int64(n)*blockSize, f.size-at), 0)], at) // diff reads the rest again, and reports the error
				for j := 0; j*blockSize < got; j++ {
					data := r.buf[j*blockSize : min(got, (j+1)*blockSize)]
					same[i+j] = int64(len(data)) == min(blockSize, f.size-at-int64(j)*blockSize) && s.matches(r, &f.blocks[i+j], data)
				}
				i += n
			}
		}
	}
	var wg sync.WaitGroup
	for i := 1; i < min(len(s.readers), len(same)/readBlocks); i++ {
		wg.Go(func() { read(s.readers[i], func() {}) })
	}
	read(s.readers[0], s.progress)
	wg.Wait()
	return same
}

// matches reports whether data is the content of b. If it is, b has a checksum afterwards.
func (s *scanner) matches(r reader, b *scannedBlock, data []byte) bool {
	if b.sum != 0 {
		return maphash.Bytes(s.seed, data) == b.sum
	}
	if r.hasher.id(data) != *s.encoder.ids.at(b.number) {
		return false
	}
	b.sum = maphash.Bytes(s.seed, data)
	return true
}

// diff updates f.blocks from the file, and encodes the blocks that differ. If current is true, it reads only the blocks that f
// lacks. After an error, f.blocks is incomplete.
func (s *scanner) diff(file *os.File, f *scannedFile, current bool) error {
	old, same := f.blocks, slices.Repeat([]bool{true}, len(f.blocks))
	if !current {
		same = s.compare(file, f)
	}
	ranges, err := volume.DataRanges(file, f.size)
	if err != nil {
		return err
	}
	count := int64(len(ranges))
	for _, r := range ranges {
		count += r.Length / blockSize
	}
	f.blocks = make([]scannedBlock, 0, count)
	dropBefore := func(index int64) {
		for ; len(old) > 0 && old[0].index < index; old, same = old[1:], same[1:] {
			s.changes++
		}
	}
	defer dropBefore(maxSize)
	var at int64
	for _, r := range ranges {
		end := min(f.size, (r.Offset+r.Length+blockSize-1)/blockSize*blockSize)
		var buf []byte // the data at offset at that has already been read
		for at = max(at, r.Offset/blockSize*blockSize); at < end && s.encoder.err == nil; at += blockSize {
			s.progress()
			b, length := scannedBlock{index: at / blockSize}, min(blockSize, end-at)
			dropBefore(b.index)
			known := len(old) > 0 && old[0].index == b.index
			if known && same[0] {
				b, buf = old[0], nil
			} else {
				if len(buf) == 0 {
					if buf = s.readers[0].buf[:min(readSize, end-at)]; known {
						buf = buf[:length] // the next block is probably unchanged
					} else if len(old) > 0 {
						buf = buf[:min(int64(len(buf)), old[0].index*blockSize-at)]
					}
					if _, err := file.ReadAt(buf, at); err != nil {
						return err
					}
				}
				b.number, b.sum, buf = s.encoder.add(buf[:length]), maphash.Bytes(s.seed, buf[:length]), buf[length:]
				s.changes++
			}
			if f.blocks = append(f.blocks, b); known {
				old, same = old[1:], same[1:]
			}
		}
	}
	return s.encoder.err
}
