package disk

import (
	"io"
	"io/fs"
)

// File is stored content that is open for reading: an *os.File, or a blob that is assembled from several files.
type File interface {
	io.ReadSeekCloser
	io.ReaderAt
	Stat() (fs.FileInfo, error)
}
