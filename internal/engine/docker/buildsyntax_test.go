package docker

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
)

// A Dockerfile behaves as with a current docker build, whichever frontend the engine has.
func TestSystemEveryEngineSupportsCurrentSyntax(t *testing.T) {
	t.Parallel()
	e := open(t)
	b := tree(t, `# syntax=docker/dockerfile:1
ARG BUILDPLATFORM
FROM --platform=$BUILDPLATFORM scratch AS tool
ARG TARGETARCH
ARG TARGETPLATFORM
COPY --chmod=755 app /app
COPY <<EOF <<OTHER /here/
for $TARGETARCH
EOF
another one
OTHER
SHELL ["/app", "say"]
RUN <<EOF
a script for $TARGETPLATFORM
EOF
RUN --mount=type=cache,target=/cache --mount=type=tmpfs,target=/scratch ["/app", "write", "/scratch/x", "gone"]
RUN --mount=type=bind,source=docs,target=/docs ["/app", "cat", "/docs/a.md"]
RUN --mount=type=secret,id=TOKEN ["/app", "cat", "/run/secrets/TOKEN"]
RUN --mount=type=ssh ["/app", "keys"]
FROM scratch
COPY --from=tool --link /here /here
COPY --exclude=*.txt docs /docs
COPY --parents src/./deep/file /parents/
COPY app /app
ENTRYPOINT ["/app"]
`, map[string]string{"docs/a.md": "bound", "docs/b.txt": "excluded", "src/deep/file": "deep", "src/other": "not asked for"})
	b.Secrets, b.Key = map[string]string{"TOKEN": "t0ken"}, privateKey(t)
	var said lines
	ref, err := e.Build(t.Context(), b, said.progress)
	if err != nil {
		t.Fatalf("%v: %s", err, said.String())
	}
	for _, want := range []string{"a script for linux/", "bound", "t0ken", "keys 1"} {
		if !strings.Contains(said.String(), want) {
			t.Errorf("nobody said %q: %s", want, said.String())
		}
	}
	d := &fsm.Deployment{ID: b.Deployment, Project: "shop", Spec: fsm.DefaultSpec(), Artifact: &fsm.Artifact{Image: &ref}}
	d.Spec.Container.Port = 8080
	e.ensureApp(t, d, nil)
	for path, want := range map[string]string{"/here/OTHER": "another one\n", "/docs/a.md": "bound", "/parents/deep/file": "deep", "/docs/b.txt": "", "/scratch/x": "", "/parents/other": ""} {
		rec, err := e.get(d, "/read?path="+path)
		if err != nil || (rec.Code == 200) != (want != "") || want != "" && rec.Body.String() != want {
			t.Errorf("%s is %q, %v", path, rec.Body, err)
		}
	}
}

// privateKey generates a new private key.
func privateKey(t *testing.T) string {
	t.Helper()
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	text, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: text}))
}

func TestCustomSyntaxIsUsedIfAvailable(t *testing.T) {
	t.Parallel()
	e := open(t)
	var said lines
	b := tree(t, "# syntax=127.0.0.1:1/no/frontend:1\nFROM scratch\nCOPY app /app\n", nil)
	if _, err := e.Build(t.Context(), b, said.progress); err != nil || !strings.Contains(said.String(), "cannot pull the Dockerfile frontend 127.0.0.1:1/no/frontend:1") {
		t.Errorf("%v: %s", err, said.String())
	}
}

// A build step's resources are limited, and it is killed if it exceeds the memory limit.
func TestSystemBuildStepMemoryIsLimited(t *testing.T) {
	t.Parallel()
	e := open(t, func(c *engine.Config) { c.BuildMemory = func() int64 { return 256 << 20 } })
	var said lines
	b := tree(t, "FROM scratch\nCOPY app /app\nRUN [\"/app\", \"bounds\"]\nRUN [\"/app\", \"eat\", \"1024\"]\n", nil)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	_, err := e.Build(ctx, b, said.progress)
	if errs.CodeOf(err) != errs.BuildFailed || !strings.Contains(errs.From(err).Hint, "more memory") || !strings.Contains(err.Error(), "Dockerfile:4: ") {
		t.Errorf("error is %v: %s", err, said.String())
	}
	if want := "bounds 268435456 "; !strings.Contains(said.String(), want) || strings.Contains(said.String(), "full") {
		t.Errorf("nobody said %q: %s", want, said.String())
	}
}
