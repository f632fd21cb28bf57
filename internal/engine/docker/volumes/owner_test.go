package volumes

import "testing"

const (
	testPasswd = "root:x:0:0:root:/root:/bin/sh\nnode:x:1000:1001::/home/node:/bin/sh\nbroken\n"
	testGroups = "root:x:0:\nstaff:x:50:node\n"
)

func TestParseOwner(t *testing.T) {
	for spec, want := range map[string]owner{"": {}, "node": {1000, 1001}, "1000": {1000, 1001}, "node:staff": {1000, 50}, "7": {7, 0}, "7:8": {7, 8}, "nobody": {}} {
		if got, _ := parseOwner(spec, testPasswd, testGroups); got != want {
			t.Errorf("%q is %v, want %v", spec, got, want)
		}
	}
	for spec, want := range map[string]bool{"": true, "7:8": true, "7": false, "node": false, "7:staff": false} {
		if _, complete := parseOwner(spec, "", ""); complete != want {
			t.Errorf("%q is complete without the image: %v", spec, complete)
		}
	}
}

func FuzzParseOwner(f *testing.F) {
	f.Add("node:staff", testPasswd, testGroups)
	f.Fuzz(func(t *testing.T, spec, passwd, groups string) {
		if o, _ := parseOwner(spec, passwd, groups); min(o.uid, o.gid) < 0 {
			t.Errorf("negative ID: %v", o)
		}
	})
}
