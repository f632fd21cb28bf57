package exec

import (
	"context"
	"io"
	"path"
	"strings"

	"github.com/docker/docker/api/types/container"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/toolbox"
	"kontiki/internal/engine/docker/volumes"
)

// The limits of a container that runs on a stage. The memory includes the page cache.
const (
	stageMemory    = 2 << 30
	stageProcesses = 512
)

// StartOnStage implements engine.StageReader.
func (gw *Gateway) StartOnStage(ctx context.Context, d *fsm.Deployment, s engine.Stage, cmd api.ExecCommand, args func(root string) []string) (engine.Process, error) {
	img, err := gw.images.ImageOf(ctx, d) // its ID can differ between engines
	if err != nil {
		return nil, err
	}
	stage, root := gw.volumes.StageMount(s)
	mounts, err := gw.volumes.StagedDataMounts(ctx, s)
	if err != nil {
		return nil, err
	}
	install := volumes.Copier(s.Project, "install", stage) // the binary is removed with the stage
	install.Args = append(install.Args, root)
	if err := gw.toolbox.RunHelper(ctx, install, strings.NewReader(""), io.Discard); err != nil {
		return nil, err
	}
	h := toolbox.Helper{Purpose: "run PostgreSQL on a copy of its data", Project: s.Project, Image: img.ID,
		Program: path.Join(stage.Target, "kontiki"), Args: args(root), Env: cmd.Env, TTY: cmd.TTY,
		Host: container.HostConfig{Mounts: mounts, Tmpfs: map[string]string{"/tmp": "mode=1777"}, OomScoreAdj: toolbox.KilledFirst,
			CapAdd:    []string{"CHOWN", "DAC_OVERRIDE", "FOWNER", "KILL", "SETGID", "SETUID"},
			Resources: container.Resources{Memory: stageMemory, PidsLimit: new(int64(stageProcesses))}}}
	if size := consoleSize(cmd); size != nil {
		h.Host.ConsoleSize = *size
	}
	id, err := gw.toolbox.CreateHelper(ctx, h)
	if err != nil {
		return nil, err
	}
	p := &stageProcess{containerProcess{tty: cmd.TTY, e: gw, id: id}, h}
	if err = p.start(ctx, true); err == nil && !cmd.Stdin && !cmd.TTY {
		err = p.CloseWrite()
	}
	if err != nil {
		_ = p.Close() // a container that remains is removed with the project's other helpers
		return nil, err
	}
	return p, nil
}

// stageProcess is the main process of a helper container.
type stageProcess struct {
	containerProcess
	helper toolbox.Helper
}

// Close implements engine.Process.
func (p *stageProcess) Close() error {
	p.detach()
	return p.e.toolbox.RemoveHelper(context.Background(), p.id, p.helper)
}
