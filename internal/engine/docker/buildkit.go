package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	control "github.com/moby/buildkit/api/services/control"
	"github.com/moby/buildkit/client/buildid"
	"github.com/moby/buildkit/frontend/dockerui"
	"github.com/moby/buildkit/identity"
	"github.com/moby/buildkit/session"
	"github.com/moby/buildkit/session/filesync"
	"github.com/moby/buildkit/session/secrets/secretsprovider"
	"github.com/moby/buildkit/session/sshforward/sshprovider"
	"github.com/moby/buildkit/util/grpcerrors"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"kontiki/errs"
	"kontiki/internal/agent"
)

const (
	largestMessage = 64 << 20        // of BuildKit's, in bytes
	lastWord       = 5 * time.Second // what is said of a build may come that much later than its end
)

// buildKit gives a connection to the BuildKit that is inside the engine. What is asked on it is asked for the build with the ID.
func (e *Engine) buildKit(id string) (*grpc.ClientConn, error) {
	named := func(ctx context.Context, method string, req, reply any, c *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		return invoke(buildid.AppendToOutgoingContext(ctx, id), method, req, reply, c, opts...)
	}
	c, err := grpc.NewClient("passthrough:///buildkit", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return e.upgrade(ctx, "/grpc", "h2c", nil)
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(largestMessage), grpc.MaxCallSendMsgSize(largestMessage)),
		grpc.WithChainUnaryInterceptor(grpcerrors.UnaryClientInterceptor, named), grpc.WithStreamInterceptor(grpcerrors.StreamClientInterceptor))
	if err != nil {
		return nil, fmt.Errorf("make a client of the engine's BuildKit: %w", err)
	}
	return c, nil
}

// solve has BuildKit build. What a Dockerfile means is worked out in this process, whatever the engine knows of it: the engine
// is asked for files, images and steps only.
func (e *Engine) solve(ctx context.Context, b agent.Build, labels map[string]string, tree *buildTree, output *buildOutput) error {
	id := identity.NewID()
	conn, err := e.buildKit(id)
	if err != nil {
		return err
	}
	defer conn.Close()
	asked := ctx
	ctx, dog := watch(ctx, e.limits.idle)
	stop := dog.stop
	var work sync.WaitGroup
	defer work.Wait()
	defer stop()
	offer, err := e.offer(ctx, b, tree)
	if err != nil {
		return err
	}
	work.Go(func() {
		if err := offer.Run(ctx, func(ctx context.Context, proto string, meta map[string][]string) (net.Conn, error) {
			return e.upgrade(ctx, "/session", proto, meta)
		}); err != nil {
			stop() // the engine cannot have what it needs, and its own error comes too late
		}
	})
	defer offer.Close()

	said, hush := context.WithCancel(context.WithoutCancel(ctx))
	defer hush()
	followed := make(chan struct{})
	work.Go(func() {
		defer close(followed)
		follow(said, conn, id, output, dog)
	})

	var failed error // as this process says it
	built := make(chan struct{})
	work.Go(func() {
		defer close(built)
		f := frontend{conn: conn, session: offer.ID(), opts: e.frontendOptions(b), labels: labels, output: output, isDir: tree.isDir, bounds: e.bounds(),
			work: func(f func(context.Context)) { work.Go(func() { f(ctx) }) }}
		if b.Authorize != nil {
			f.guard = &imageGuard{engine: e, authorize: b.Authorize}
		}
		if failed = f.run(ctx); failed != nil {
			time.AfterFunc(lastWord, stop) // BuildKit has been told, and need not have heard it
		}
	})
	_, err = control.NewControlClient(conn).Solve(ctx, &control.SolveRequest{Ref: id, Session: offer.ID(), Cache: &control.CacheOptions{},
		ExporterDeprecated: "moby", ExporterAttrsDeprecated: map[string]string{"name": e.appTag(b.Project, b.Deployment)},
		Exporters: []*control.Exporter{{Type: "moby", Attrs: map[string]string{"name": e.appTag(b.Project, b.Deployment)}}}})
	select { // what a step wrote last is told after its end
	case <-followed:
	case <-asked.Done():
	case <-time.After(lastWord):
	}
	if err != nil {
		stop()
	}
	<-built
	if failed != nil {
		err = failed
	}
	if err != nil && dog.stalled.Load() {
		return &hangs{after: e.limits.idle, err: err}
	}
	return err
}

// hangs is the error of a build that BuildKit has not gone on with.
type hangs struct {
	after time.Duration
	err   error
}

func (h *hangs) Error() string {
	return fmt.Sprintf("the engine's BuildKit has made no progress for %s: %s", h.after, h.err)
}
func (h *hangs) Unwrap() error { return h.err }

// offer is what the engine may ask this process for while it builds: files of the tree, secrets, a credential.
func (e *Engine) offer(ctx context.Context, b agent.Build, tree *buildTree) (*session.Session, error) {
	// BuildKit keeps the files that came under a key, and has only those sent again whose size, mode or time is another: so each
	// source has a key of its own.
	s, err := session.NewSession(ctx, e.buildMark(b.Project)+"/"+b.Source)
	if err != nil {
		return nil, fmt.Errorf("begin a session with the engine's BuildKit: %w", err)
	}
	secrets := map[string][]byte{}
	for k, v := range b.Secrets {
		secrets[k] = []byte(v)
	}
	for _, a := range []session.Attachable{filesync.NewFSSyncProvider(filesync.StaticDirSource{dockerui.DefaultLocalNameContext: tree, dockerui.DefaultLocalNameDockerfile: tree}),
		registryAuth(b.Credential), secretsprovider.FromMap(secrets)} {
		s.Allow(a)
	}
	if b.Key != "" {
		key, err := sshKey(b.Key)
		if err != nil {
			return nil, err
		}
		s.Allow(key)
	}
	return s, nil
}

// sshKey offers a private key to steps that ask for it; they can use and not see it. The library reads keys from files only: this
// one is in memory.
func sshKey(key string) (session.Attachable, error) {
	fd, err := unix.MemfdCreate("key", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("pass the key of build.ssh to the build: %w", err)
	}
	f := os.NewFile(uintptr(fd), "key")
	defer f.Close()
	_, err = f.WriteString(key)
	var offered session.Attachable
	if err == nil {
		offered, err = sshprovider.NewSSHAgentProvider([]sshprovider.AgentConfig{{Paths: []string{fmt.Sprintf("/proc/self/fd/%d", fd)}}})
	}
	if err != nil {
		return nil, errs.New(errs.Invalid, "the key of build.ssh cannot be used: %w", err).WithField("build.ssh").
			WithHint("store one without a passphrase: kontiki credential set")
	}
	return offered, nil
}

// follow passes on what the engine says of a build, to its end. As long as it takes files there is always something to say.
func follow(ctx context.Context, conn *grpc.ClientConn, id string, output *buildOutput, dog *watchdog) {
	for {
		stream, err := control.NewControlClient(conn).Status(ctx, &control.StatusRequest{Ref: id})
		for err == nil {
			var s *control.StatusResponse
			if s, err = stream.Recv(); err == nil {
				output.status(s)
				if dog.moved(); output.begun() {
					dog.rest()
				}
			}
		}
		if errors.Is(err, io.EOF) || ctx.Err() != nil || !notYet(err) {
			return
		}
	}
}

// notYet reports whether the engine did not know of a build that was asked for at the same time. It waits for seconds before it
// says so.
func notYet(err error) bool { return err != nil && strings.Contains(err.Error(), "no such job") }
