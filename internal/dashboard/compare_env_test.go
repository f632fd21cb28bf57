package dashboard

import (
	"testing"

	"kontiki/fsm"
)

// Log indexes determine whether a variable was set between two deployments. A rollback has the variables of the
// deployment that it restores.
func TestVariableResetBetweenTwoDeployments(t *testing.T) {
	version := func(made, env uint64) fsm.Deployment {
		d := fsm.Deployment{CreateIndex: made}
		d.EnvIndex, d.Spec.Env = env, map[string]fsm.Sealed{"A": {Key: "k"}}
		return d
	}
	changed := map[string]fsm.EnvChange{"A": {By: "vera", Index: 20}}
	for _, tt := range []struct {
		was, is fsm.Deployment
		diff    int
	}{{version(10, 0), version(30, 0), 1}, {version(30, 0), version(10, 0), 1}, {version(10, 0), version(40, 10), 0}, {version(30, 0), version(50, 0), 0}, {version(10, 0), version(15, 0), 0}} {
		if got := diffEnv(tt.was, tt.is, changed); len(got) != tt.diff {
			t.Errorf("between %+v and %+v there is %+v", tt.was.Indexes, tt.is.Indexes, got)
		}
	}
}
