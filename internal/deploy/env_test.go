package deploy

import (
	"strings"
	"testing"
)

func TestOptionalFilesNeverMakeARequestInvalid(t *testing.T) {
	env := map[string]string{}
	AddFilesThatFit(env, map[string]string{"BINARY": "\x00", "LARGE": strings.Repeat("x", maxEnvValue+1), "SMALL": "x"})
	if len(env) != 1 || env["SMALL"] != "x" {
		t.Errorf("%d files were added", len(env))
	}
}
