package httpapi_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"slices"
	"strings"
	"sync"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/logs"
)

// Fakes for the secret, docker and source dependencies in Deps.

// scramble obfuscates a value so that a plaintext search does not find it. Applying it twice restores the value.
func scramble(scope string, value []byte) []byte {
	key := sha256.Sum256([]byte(scope))
	out := make([]byte, len(value))
	for i := range value {
		out[i] = value[i] ^ key[i%len(key)]
	}
	return out
}

func (r *replica) SealSecret(_ context.Context, scope, value string) (fsm.Sealed, error) {
	box := append([]byte("box:"), scramble(scope, []byte(value))...)
	return fsm.Sealed{Key: "key-1", Box: box}, nil
}

func (r *replica) SealEnv(ctx context.Context, env map[string]string) (map[string]fsm.Sealed, error) {
	out := map[string]fsm.Sealed{}
	for name, value := range env {
		out[name], _ = r.SealSecret(ctx, "env/"+name, value) // never fails
	}
	return out, nil
}

func (r *replica) OpenSecret(_ context.Context, scope string, sealed fsm.Sealed) (string, error) {
	box, ok := bytes.CutPrefix(sealed.Box, []byte("box:"))
	if !ok || sealed.Key != "key-1" && sealed.Key != "key-0" {
		return "", errs.New(errs.KeyMissing, "no node has the key %q", sealed.Key)
	}
	return string(scramble(scope, box)), nil
}

func (r *replica) Rotate(ctx context.Context, commit func(context.Context, fsm.Body) (fsm.Result, error)) (api.SecretsRotated, error) {
	_, err := commit(ctx, fsm.SecretKey{Key: fsm.NewID()})
	return api.SecretsRotated{Key: r.State().Cluster().SecretKey, Resealed: 3}, err
}

func normalizeImage(reference string) (string, error) {
	if reference != strings.ToLower(reference) || strings.Contains(reference, "://") {
		return "", errs.New(errs.Invalid, "%q is no reference of an image", reference).WithHint("use lower case")
	}
	if !strings.Contains(reference, "/") {
		reference = "docker.io/library/" + reference
	}
	return reference, nil
}

func checkGit(url, ref string, rules fsm.SourceRules) (string, error) {
	switch {
	case strings.Contains(url, "127.0.0.1") && !rules.Private:
		return "", errs.New(errs.Policy, "the repository is at a private address").WithField("git.url")
	case strings.HasPrefix(ref, "-"):
		return "", errs.New(errs.Invalid, "%q is no ref", ref).WithField("git.ref")
	}
	return url, nil
}

// nodeLogs is a fake source of the nodes' log lines.
type nodeLogs struct {
	mu    sync.Mutex
	of    map[string][]logs.NodeLine // node to lines
	deaf  map[string]bool            // nodes that do not respond
	asked int
}

func (l *nodeLogs) write(node, stream, place string, at fsm.Time, text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.of[node] = append(l.of[node], logs.NodeLine{Stream: stream, Place: place,
		LogLine: api.LogLine{At: at, Line: text, Deployment: stream, Stream: api.StreamStdout}})
}

func (r *replica) ReadLogs(_ context.Context, node string, q logs.Query) ([]logs.NodeLine, error) {
	l := &r.group.replicas[0].written
	l.mu.Lock()
	defer l.mu.Unlock()
	l.asked++
	if l.deaf[node] {
		return nil, errs.New(errs.Unavailable, "node %q does not answer", node)
	}
	var out []logs.NodeLine
	past := map[string]bool{}
	for _, line := range l.of[node] {
		after, known := q.After[line.Stream]
		skip := known && !past[line.Stream] || !known && line.At < q.Since || q.Deployment != "" && line.Deployment != q.Deployment
		if after == line.Place {
			past[line.Stream] = true
		}
		if !skip {
			out = append(out, line)
		}
	}
	slices.SortStableFunc(out, func(a, b logs.NodeLine) int { return int(a.At - b.At) })
	return out[:min(len(out), q.Limit)], nil
}

func digestOf(text string) string {
	sum := sha256.Sum256([]byte(text))
	return "sha256:" + hex.EncodeToString(sum[:])
}

// saved labels deployments whose images are stored in the cluster instead of a registry.
const saved = "saved"

// run completes a queued image deployment on the given nodes.
func (g *group) run(t testing.TB, id string, nodes ...string) {
	t.Helper()
	g.must(t, fsm.DeploymentStart{ID: id, Builder: nodes[0], Targets: nodes})
	for _, p := range working {
		d := g.replicas[0].State().Deployment(id)
		who := nodes
		switch d.RoleIn(p) {
		case fsm.RoleNone:
			continue
		case fsm.RoleBuilder:
			who = nodes[:1]
		}
		for _, node := range who {
			r := fsm.StepReport{Deployment: id, Phase: p, Attempt: 1, Node: node}
			if p == fsm.PhasePullingSource {
				r.Artifact = &fsm.Artifact{Kind: fsm.ArtifactImage, Bytes: 7, Image: &fsm.ImageRef{ID: digestOf("image"), Bytes: 7, Reference: "docker.io/library/nginx@" + digestOf("image")}}
				if d.Source.Label == saved {
					r.Artifact.Content, r.Artifact.Format = digestOf(saved), fsm.FormatImage
					r.Held = []fsm.Held{{Digest: digestOf(saved), Size: 7, Nodes: nodes[:1]}}
				}
			}
			if p == fsm.PhaseHealthCheck {
				r.Instance = &fsm.Instance{Node: node, Container: "c-" + node}
			}
			g.must(t, r)
		}
	}
}

// clear fails if a value appears in the log, in plaintext or in an unkeyed encoding.
func (g *group) clear(t testing.TB, values ...string) {
	t.Helper()
	for _, value := range values {
		sum := sha256.Sum256([]byte(value))
		for _, form := range [][]byte{[]byte(value), []byte(base64.StdEncoding.EncodeToString([]byte(value))), []byte(hex.EncodeToString([]byte(value))), sum[:]} {
			for i, entry := range g.Entries() {
				if bytes.Contains(entry, form) {
					t.Errorf("a secret is in entry %d of the log", i+1)
				}
			}
		}
		for _, r := range g.replicas {
			if strings.Contains(r.logs.String(), value) {
				t.Errorf("a secret is in the log of node %s", r.id)
			}
		}
	}
}
