package docker

import (
	"bufio"
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"kontiki/internal/engine/buildkit"
)

// EnforceBuildLimits is the program of a build limiter container; see buildkit.EnforceLimits.
func EnforceBuildLimits(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	return buildkit.EnforceLimits(ctx, hostCgroups, args, in, out)
}

// startLimiter runs `kontiki build-limits` in a container, for a node that lacks the permission to write to cgroups
// itself. It returns once the limits are enforced. The container runs until ctx is done or this process exits. The
// returned wait function blocks until the container is removed, and is valid even if startLimiter returns an error.
func (e *Engine) startLimiter(ctx context.Context, args []string) (wait func(), err error) {
	// The container identifies the processes of build steps, which the default profiles hide in /proc, and writes to their cgroups.
	limiter := helper{purpose: "limit a build's memory and CPU", args: append([]string{"build-limits"}, args...), env: []string{softMemory},
		host: container.HostConfig{Mounts: []mount.Mount{cgroupsMount}, PidMode: "host", UsernsMode: "host", CapAdd: []string{"DAC_OVERRIDE", "KILL", "SYS_PTRACE"},
			SecurityOpt: []string{"apparmor=unconfined", "label=disable"}, Resources: container.Resources{Memory: memoryLimit}}}
	stdin, hold := io.Pipe()
	stdout, out := io.Pipe()
	context.AfterFunc(ctx, func() { _ = hold.Close() })
	done := make(chan struct{})
	go func() {
		defer close(done)
		out.CloseWithError(e.runHelper(ctx, limiter, stdin, out))
	}()
	timeout := time.AfterFunc(e.limits.image, func() { stdout.CloseWithError(context.DeadlineExceeded) })
	defer timeout.Stop()
	defer stdout.Close()
	line, err := bufio.NewReader(stdout).ReadString('\n')
	if reason := strings.TrimSpace(line); reason != "" {
		err = errors.New(reason)
	}
	return func() { <-done }, err
}
