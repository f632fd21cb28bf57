package cluster

import (
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
)

func TestDivergedNodesAreNamed(t *testing.T) {
	for want, h := range map[string]api.Hashes{
		"": {Equal: true, Hashes: map[string]string{"n1": "a", "n2": "a"}},
		"the nodes' copies of the cluster state differ at log index 7: n1, n3 versus n2": {Index: 7, Hashes: map[string]string{"n1": "a", "n2": "b", "n3": "a"}},
		"the nodes' copies of the cluster state differ at log index 7: n1 versus n2":     {Index: 7, Hashes: map[string]string{"n1": "b", "n2": "a"}, Errors: map[string]string{"n3": "no answer"}},
		"some nodes did not report the checksum of their cluster state: n2, n3":          {Hashes: map[string]string{"n1": "a"}, Errors: map[string]string{"n3": "no answer", "n2": "no answer"}},
	} {
		err := compareHashes(h)
		if (err == nil) != h.Equal || err != nil && (!strings.Contains(err.Error(), want) || cli.ExitCode(err) != cli.ExitFailed) {
			t.Errorf("%+v: %v, should be %q", h, err, want)
		}
	}
}
