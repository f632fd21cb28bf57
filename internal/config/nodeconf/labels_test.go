package nodeconf

import (
	"maps"
	"testing"
)

// Labels that are accepted survive being written and parsed again.
func FuzzParseLabels(f *testing.F) {
	if got, err := ParseLabels("disk=ssd, zone=eu-1"); err != nil || !maps.Equal(got, map[string]string{"disk": "ssd", "zone": "eu-1"}) {
		f.Errorf("got %v, %v", got, err)
	}
	for _, invalid := range []string{"disk", "=ssd", "a=b=c", "a b=c"} {
		if _, err := ParseLabels(invalid); err == nil {
			f.Errorf("%q is accepted", invalid)
		}
	}
	f.Add("disk=ssd, zone=eu-1,")
	f.Fuzz(func(t *testing.T, text string) {
		labels, err := ParseLabels(text)
		if err != nil {
			return
		}
		written := ""
		for name, value := range labels {
			written += name + "=" + value + ","
		}
		if again, err := ParseLabels(written); err != nil || !maps.Equal(again, labels) {
			t.Errorf("%q became %v, %v", written, again, err)
		}
	})
}
