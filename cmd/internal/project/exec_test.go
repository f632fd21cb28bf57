package project

import (
	"strings"
	"testing"
)

func FuzzExecArguments(f *testing.F) {
	for _, arg := range []string{"5432", ":80", "1:65536", "shop/web:/a:b", "./a:b", ":"} {
		f.Add(arg)
	}
	f.Fuzz(func(t *testing.T, arg string) {
		if local, remote, err := parsePorts(arg); err == nil && (local > 65535 || remote < 1 || remote > 65535) {
			t.Errorf("got the ports %d and %d", local, remote)
		}
		if p, ok := parseContainerPath(arg); ok && (p.project == "" || !strings.HasPrefix(arg, p.project) || !strings.HasSuffix(arg, ":"+p.path)) {
			t.Errorf("got %+v", p)
		}
	})
}
