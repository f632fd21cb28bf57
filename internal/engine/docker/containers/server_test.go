package containers

import (
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
)

func TestServerDisablesSELinuxLabelsWithoutChangingItsDigest(t *testing.T) {
	cli := &daemon.Client{Config: engine.Config{DataDir: t.TempDir()}}
	b, err := New(cli, toolbox.New(cli, toolbox.Binary{Digest: strings.Repeat("7", 64)}), nil).wantServer("shop", fsm.Health{})
	if err != nil || !slices.Contains(b.Host.SecurityOpt, "label=disable") {
		t.Fatalf("got %+v, %v", b.Host, err)
	}
	label := b.Config.Labels[daemon.LabelConfig]
	delete(b.Config.Labels, daemon.LabelConfig)
	b.Host.SecurityOpt = []string{"no-new-privileges:true"}
	if want, err := b.Digest(); err != nil || label != want {
		t.Errorf("got digest %s, want %s, %v", label, want, err)
	}
}
