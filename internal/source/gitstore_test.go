package source

import (
	"strings"
	"testing"

	"kontiki/errs"
)

// The library loads an object into memory to index it, so its size is checked first.
func TestObjectsThatWouldTakeTooMuchMemory(t *testing.T) {
	s := newGitServer(t)
	s.repo(t, "x").commit(map[string]string{"zeros": strings.Repeat("\x00", maxObject+1)})
	refused(t, s.request(t, "x", ""), errs.TooLarge, "a file larger than 128.0 MiB", "LFS")
}

func TestDeltaResultSize(t *testing.T) {
	for _, tt := range []struct {
		delta []byte
		want  uint64
	}{
		{[]byte{5, 7, 0x90}, 7}, {[]byte{0x80, 1, 0x80, 0x80, 0x80, 1, 9}, 1 << 21}, {[]byte{0xff, 0xff, 0x7f, 3}, 3},
		{[]byte{1, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 1}, 1 << 63}, {nil, 0}, {[]byte{0x80}, 0},
	} {
		var h head
		for i := range tt.delta { // in pieces, as a decoder delivers it
			if n, err := h.Write(tt.delta[i : i+1]); n != 1 || err != nil {
				t.Fatal(n, err)
			}
		}
		if got := h.target(); got != tt.want {
			t.Errorf("% x comes to %d, want %d", tt.delta, got, tt.want)
		}
	}
}
