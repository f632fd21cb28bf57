package dump

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"kontiki/errs"
	"kontiki/fsm"
)

func tarOf(name string) string {
	var out strings.Builder
	w := tar.NewWriter(&out)
	if err := errors.Join(w.WriteHeader(&tar.Header{Name: name}), w.Close()); err != nil {
		panic(err)
	}
	return out.String()
}

func gzipOf(text string) string {
	var out strings.Builder
	w, _ := gzip.NewWriterLevel(&out, gzip.NoCompression) // the level is valid, and a Builder does not fail
	_, _ = io.WriteString(w, text)
	_ = w.Close()
	return out.String()
}

var formatSamples = map[string]format{
	"":                                      emptyFile,
	byteOrderMark + " \r\n":                 emptyFile,
	"PGDMP\x01\x0e\x00":                     postgresCustom,
	tarOf("toc.dat"):                        postgresTar,
	tarOf("dump/toc.dat"):                   otherTar,
	"--\n-- PostgreSQL database dump\n--\n": postgresSQL,
	byteOrderMark + "--\r\n-- PostgreSQL database dump\r\n--\r\n":                     postgresSQL,
	"--\n-- PostgreSQL database cluster dump\n--\n":                                   postgresCluster,
	"/*M!999999\\- enable the sandbox mode */ \n-- MariaDB dump 10.19-11.4.5-MariaDB": mariadbSQL,
	"-- MySQL dump 10.13  Distrib 8.0.36":                                             mariadbSQL,
	"CREATE TABLE mustard (a int);":                                                   plainSQL,
	"REDIS0011\xfa":                                                                   redisRDB,
	"VALKEY080\xfa":                                                                   redisRDB,
	"PK\x03\x04":                                                                      zipArchive,
	"\xff\xfe-\x00-\x00":                                                              utf16Text,
	"<?xml version=\"1.0\"?><Error>":                                                  markup,
	"SQLite format 3\x00":                                                             otherBinary,
}

func TestFormatsAreDetectedByContent(t *testing.T) {
	for content, want := range formatSamples {
		for _, sent := range []string{content, gzipOf(content)} {
			f, err := openFile(iotest.OneByteReader(strings.NewReader(sent)))
			if err != nil {
				t.Fatal(err)
			}
			read, err := io.ReadAll(f)
			if f.close(); f.format != want || err != nil || string(read) != strings.TrimPrefix(content, byteOrderMark) {
				t.Errorf("%.40q is %s with the content %.40q, %v; want %s", sent, f, read, err, want)
			}
			if errs.From(f.format.refusal(fsm.EngineRedis)).Hint == "" {
				t.Errorf("%s has no hint", f)
			}
		}
	}
}

func readFile(r io.Reader) error {
	f, err := openFile(r)
	if err != nil {
		return err
	}
	defer f.close()
	_, err = io.CopyN(io.Discard, f, 1<<20)
	return err
}

func TestTruncatedCompressionDiffersFromABrokenConnection(t *testing.T) {
	whole, broken := gzipOf(strings.Repeat("SELECT 1;\n", 110)), errors.New("broken connection")
	for _, size := range []int{2, 9, 10, 500, headSize + 20, len(whole) - 8, len(whole) - 1} {
		if err := readFile(strings.NewReader(whole[:size])); errs.CodeOf(err) != errs.InvalidArchive {
			t.Errorf("%d bytes: got %v", size, err)
		}
		if err := readFile(io.MultiReader(strings.NewReader(whole[:size]), iotest.ErrReader(broken))); !errors.Is(err, broken) {
			t.Errorf("%d bytes and an error: got %v", size, err)
		}
	}
}

func FuzzOpenFile(f *testing.F) {
	for content := range formatSamples {
		f.Add([]byte(content))
	}
	for _, c := range compressions {
		f.Add([]byte(c.magic))
	}
	f.Fuzz(func(t *testing.T, content []byte) {
		if err := readFile(bytes.NewReader(content)); err != nil && err != io.EOF && errs.CodeOf(err) != errs.InvalidArchive {
			t.Errorf("got %v", err)
		}
	})
}
