package volume

import (
	"archive/tar"
	"bufio"
	"bytes"
	"errors"
	"io"
	"os"
	"slices"
	"testing"
	"time"
)

// withHelper calls session with the input and output of a helper that serves root.
func withHelper(t *testing.T, root string, session func(in io.Writer, out *bufio.Reader) error) {
	t.Helper()
	stdin, in := io.Pipe()
	out, stdout := io.Pipe()
	go func() { stdout.CloseWithError(Serve(root, stdin, stdout)) }()
	output := bufio.NewReader(out)
	if err := errors.Join(session(in, output), in.Close()); err != nil || !Succeeded(output) {
		t.Fatalf("the helper did not succeed: %v", err)
	}
}

func TestMeasureAndExport(t *testing.T) {
	root := t.TempDir()
	wantUsage := func(want Usage) {
		withHelper(t, root, func(in io.Writer, out *bufio.Reader) error {
			got, err := Measure(in, out)
			if got != want {
				t.Errorf("the usage is %+v, want %+v", got, want)
			}
			return err
		})
	}
	wantUsage(Usage{})
	if err := errors.Join(os.Mkdir(root+"/dir", 0o700), os.WriteFile(root+"/dir/a", []byte("hello"), 0o600), os.Link(root+"/dir/a", root+"/link")); err != nil {
		t.Fatal(err)
	}
	modified := time.Now().Add(time.Hour).Truncate(time.Second)
	if err := os.Chtimes(root+"/dir/a", modified, modified); err != nil {
		t.Fatal(err)
	}
	wantUsage(Usage{Bytes: 5, Entries: 3, Modified: modified.UnixMilli()})

	var archive bytes.Buffer
	withHelper(t, root, func(in io.Writer, out *bufio.Reader) error { return Export(in, out, &archive) })
	var got []string
	r := tar.NewReader(&archive)
	for h, err := r.Next(); err == nil; h, err = r.Next() {
		content, _ := io.ReadAll(r)
		got = append(got, h.Name+"="+h.Linkname+string(content))
	}
	if want := []string{"./=", "./dir/=", "./dir/a=hello", "./link=./dir/a"}; !slices.Equal(got, want) {
		t.Errorf("the archive has %q, want %q", got, want)
	}
}
