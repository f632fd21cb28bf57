package detect

import (
	"strings"
	"testing"
	"testing/fstest"

	"kontiki/fsm"
)

func TestDockerfileWarnings(t *testing.T) {
	const database = `CMD ["-db", "/data/store.db"]`
	for dockerfile, want := range map[string]string{
		"FROM scratch":                                                        "exposes no port",
		"FROM nginx":                                                          "",
		"FROM alpine:3\nEXPOSE 80":                                            "",
		"FROM alpine AS a\nEXPOSE 80\nFROM a":                                 "",
		"FROM alpine AS a\nEXPOSE 80\nFROM debian:12":                         "exposes no port",
		"FROM alpine\nEXPOSE 80\n" + database:                                 `["data:/data"]`,
		"FROM alpine\nEXPOSE 80\nVOLUME /data/\n" + database:                  "",
		"FROM alpine\nEXPOSE 80\nVOLUME $DATA\n" + database:                   "",
		"FROM python\nEXPOSE 80\nENV A=b \\\n URL=sqlite:////srv/a/b.sqlite3": "no volume keeps /srv/a/b.sqlite3,",
	} {
		got := strings.Join(ParseStage(dockerfile, "").Warnings(fsm.DefaultSpec()), "\n")
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%q: got %q, want %q", dockerfile, got, want)
		}
	}
	spec := fsm.DefaultSpec()
	spec.Container.Port, spec.Container.Volumes = 4001, []fsm.Volume{{Name: "data", Path: "/data"}}
	if got := ParseStage("FROM alpine\n"+database, "").Warnings(spec); got != nil {
		t.Errorf("after the fixes: %q", got)
	}
}

func FuzzParseStage(f *testing.F) {
	f.Add("FROM alpine AS a\nENV A=/a.db\nFROM a\nVOLUME [\"/a\"]", "a")
	f.Fuzz(func(t *testing.T, dockerfile, target string) {
		if s := ParseStage(dockerfile, target); len(s.Warnings(fsm.DefaultSpec())) > 2 || target != "" && s.Name != "" && s.Name != strings.ToLower(target) {
			t.Errorf("got %+v", s)
		}
	})
}

func TestDockerfileIsComparedWithItsSource(t *testing.T) {
	tree := fstest.MapFS{"app.js": {Data: []byte("const uploadDir = 'public/uploads'")}}
	for dockerfile, want := range map[string]string{
		"FROM nginx\nCOPY --chown=1 out/${TARGETARCH}/shop /": "copies out, which is not in the source",
		"FROM nginx\nCOPY --from=build out /":                 "",
		"FROM nginx\nCOPY ./app.js /\nCOPY yarn.lock* /":      "",
		"FROM node:24\nVOLUME /srv/shop/data":                 "no volume keeps public/uploads (",
		"FROM node:24\nVOLUME /srv/shop/public/uploads/":      "",
	} {
		got := strings.Join(SourceWarnings(dockerfile, tree, fsm.DefaultSpec()), "\n")
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%q: got %q, want %q", dockerfile, got, want)
		}
	}
}
