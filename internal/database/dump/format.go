package dump

import (
	"bufio"
	"bytes"
	"cmp"
	"io"
	"regexp"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/iofunc"
	"kontiki/internal/source"
)

// format is a kind of file. Its value completes "the file is".
type format string

const (
	plainSQL       format = "plain SQL" // not written by a known program
	postgresSQL    format = "a plain PostgreSQL dump"
	postgresCustom format = "a custom-format PostgreSQL dump"
	postgresTar    format = "a tar-format PostgreSQL dump"
	mariadbSQL     format = "a MariaDB or MySQL dump"
	redisRDB       format = "an RDB file"

	emptyFile       format = "empty"
	postgresCluster format = "a dump of a whole PostgreSQL server"
	otherTar        format = "a tar archive of files"
	zipArchive      format = "a zip archive"
	utf16Text       format = "encoded as UTF-16"
	markup          format = "an HTML or XML document"
	otherBinary     format = "not a database dump"
)

var refusalHints = map[format]string{
	emptyFile:       "check that the command that created it succeeded",
	postgresCluster: "dump one database with pg_dump instead of pg_dumpall",
	otherTar:        "extract the dump, or convert a directory-format dump with pg_restore --file. To import a volume's files, use kontiki volume import",
	zipArchive:      "extract the dump",
	utf16Text:       "the > operator of Windows PowerShell does that; create the dump again with the program's option for an output file",
	markup:          "a download link may have expired; download the dump again",
}

// refusal returns the error for a format that an engine cannot load.
func (f format) refusal(engine fsm.DatabaseEngine) error {
	if hint := refusalHints[f]; hint != "" {
		return errs.New(errs.InvalidArchive, "the file is %s", f).WithHint("%s", hint)
	}
	return errs.New(errs.InvalidArchive, "the file is %s, and the service runs %s", f, engine).WithHint("%s", map[fsm.DatabaseEngine]string{
		fsm.EnginePostgres: "specify a file from pg_dump", fsm.EngineMariaDB: "specify a file from mariadb-dump or mysqldump", fsm.EngineRedis: "specify an RDB file"}[engine])
}

const (
	headSize      = 1024 // bytes that detect needs
	byteOrderMark = "\xef\xbb\xbf"
)

var (
	rdbMagic       = regexp.MustCompile(`^(REDIS\d{4}|VALKEY\d{3})`)
	postgresHeader = regexp.MustCompile(`(?m)^-- PostgreSQL database (cluster )?dump\r?$`)
	mariadbHeader  = regexp.MustCompile(`(?m)^-- (MariaDB|MySQL) dump \d`)
)

// detect returns the format of an uncompressed file that starts with head.
func detect(head []byte) format {
	text := string(head)
	trimmed := strings.TrimSpace(strings.TrimPrefix(text, byteOrderMark))
	header := postgresHeader.FindStringSubmatch(trimmed)
	switch {
	case trimmed == "" && len(head) < headSize:
		return emptyFile
	case strings.HasPrefix(text, "PGDMP"):
		return postgresCustom
	case rdbMagic.MatchString(text):
		return redisRDB
	case strings.HasPrefix(text, "toc.dat\x00"):
		return postgresTar
	case len(text) > 263 && (text[257:263] == "ustar\x00" || text[257:264] == "ustar  "):
		return otherTar
	case strings.HasPrefix(text, "PK\x03\x04"):
		return zipArchive
	case strings.HasPrefix(text, "\xff\xfe") || strings.HasPrefix(text, "\xfe\xff"):
		return utf16Text
	case header != nil && header[1] != "":
		return postgresCluster
	case header != nil:
		return postgresSQL
	case mariadbHeader.MatchString(trimmed):
		return mariadbSQL
	case strings.HasPrefix(trimmed, "<"):
		return markup
	case strings.Contains(text, "\x00"):
		return otherBinary
	}
	return plainSQL
}

var compressions = []struct {
	name, magic string
	format      source.Format
}{{"gzip", "\x1f\x8b", source.TarGzip}, {"bzip2", "BZh", source.TarBzip2}, {"xz", "\xfd7zXZ\x00", source.TarXz}, {"zstd", "\x28\xb5\x2f\xfd", source.TarZstd}}

// file is a dump that is being read.
type file struct {
	*bufio.Reader // uncompressed
	format        format
	compression   string
	close         func()
}

const truncatedHint = "the file is incomplete; create or download the dump again"

// openFile detects a dump's compression and format by its content.
func openFile(r io.Reader) (*file, error) {
	var inputErr error // distinguishes a broken connection from a damaged file
	f := &file{close: func() {}, Reader: bufio.NewReaderSize(iofunc.Reader(func(b []byte) (n int, err error) {
		if n, err = r.Read(b); err != nil && err != io.EOF {
			inputErr = err
		}
		return n, err
	}), bufferSize)}
	classify := func(err error) error {
		switch {
		case inputErr != nil:
			return inputErr
		case err == nil || err == io.EOF:
			return err
		}
		return errs.New(errs.InvalidArchive, "failed to decompress the file with %s: %w", f.compression, err).WithHint(truncatedHint)
	}
	head, _ := f.Peek(headSize) // the second Peek reports an error
	for _, c := range compressions {
		if !bytes.HasPrefix(head, []byte(c.magic)) {
			continue
		}
		f.compression = c.name
		plain, release, err := source.Decompress(f.Reader, c.format)
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return nil, classify(err)
		}
		f.close, f.Reader = release, bufio.NewReaderSize(iofunc.Reader(func(b []byte) (int, error) {
			n, err := plain.Read(b)
			return n, classify(err)
		}), bufferSize)
		break
	}
	head, err := f.Peek(headSize)
	if err = cmp.Or(inputErr, err); err != nil && err != io.EOF {
		f.close()
		return nil, err
	}
	if f.format = detect(head); bytes.HasPrefix(head, []byte(byteOrderMark)) {
		_, _ = f.Discard(len(byteOrderMark)) // it is buffered
	}
	return f, nil
}

func (f *file) String() string {
	if f.compression == "" {
		return string(f.format)
	}
	return string(f.format) + ", compressed with " + f.compression
}
