package engine

import (
	"strings"
	"testing"

	"kontiki/errs"
)

func TestOnlyUnbuildableInputIsRejected(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"FROM a\nRUN <<EOF\nFOO bar\nEOF\n": "",
		"\ufeff# syntax=docker/dockerfile:1\nARG V=1\nfrom --platform=$BUILDPLATFORM a:$V as b\nrun x \\\n\n  y\n": "",
		"# escape=`\nFROM a\nRUN dir `\n  c:\\\n": "",
		"FROM a\nCOPY --link --chmod=755 --exclude=*.md --parents a/./b /\nADD --checksum=sha256:" + hex64 + " https://example.org/x /\n": "",
		"FROM a\nRUN --mount=type=cache,target=/c,sharing=locked --network=none x\nHEALTHCHECK --start-interval=1s CMD x\n":               "",
		"FROM a\nONBUILD COPY . .\nSTOPSIGNAL 9\nSHELL [\"bash\", \"-c\"]\nVOLUME /x\nMAINTAINER x\n":                                     "",
		"# syntax=example.com/other:1\nANYTHING at all\n":                                                                                 "",
		"FROM a\nCOPPY a b\n":                 "Dockerfile:2: ",
		"FROM a\n\nRUN --mont=type=cache x\n": "Dockerfile:3: ",
		"RUN x\n":                             "Dockerfile:1: ",
		"":                                    "no instructions",
	} {
		err := CheckDockerfile("Dockerfile", []byte(text))
		if want == "" && err != nil || want != "" && (errs.CodeOf(err) != errs.BuildFailed || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

var hex64 = strings.Repeat("ab", 32)

func TestStandardSyntaxDetection(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]bool{"docker/dockerfile": true, "docker/dockerfile:1": true, "docker.io/docker/dockerfile:1.7": true,
		"docker/dockerfile:1.7-labs": false, "docker/dockerfile-upstream:master": false, "example.com/dockerfile:1": false, "?": false} {
		if StandardSyntax(name) != want {
			t.Errorf("%s is standard: %v", name, !want)
		}
	}
}
