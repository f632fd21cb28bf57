package docker

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"time"

	"kontiki/internal/engine/docker/containers"
	"kontiki/internal/engine/docker/daemon"
)

// These values are stored in containers and images, or shown to users. They are spelled out, so that changing one fails a test.
const (
	labelBuild          = "kontiki.build"
	labelSource         = "kontiki.source"
	labelBinary         = "kontiki.binary"
	importedAs          = "kontiki's project server"
	filesMount          = "/.kontiki-files"
	optionICC           = "com.docker.network.bridge.enable_icc"
	creatingServerImage = "[1/1] create the site server image (first use on this Docker engine)"
	legacyStepPeriod    = 100_000
	appMemory           = 512 << 20
	pidsLimit           = 512
	statsConcurrency    = 32
	oldImage            = time.Hour
	pullsEnd            = 10 * time.Second
	oldestAPI           = "1.41"
)

var appCapabilities = []string{"CHOWN", "DAC_OVERRIDE", "FOWNER", "KILL", "NET_BIND_SERVICE", "SETGID", "SETUID"}

// The agent recognizes the kinds of failed checks by these methods.
type (
	endedError         interface{ Ended() bool }
	interruptedError   interface{ Interrupted() bool }
	stillStartingError interface{ Young() bool }
)

// markerFile is the path of the file that records an unfinished pull.
type markerFile string

func (e *Engine) pullsDir() string { return filepath.Join(e.Config.DataDir, "docker", "pulling") }

func (e *Engine) markerOf(exact string) markerFile {
	return markerFile(filepath.Join(e.pullsDir(), url.QueryEscape(exact)))
}

func (m markerFile) open() bool {
	_, err := os.Stat(string(m))
	return err == nil
}

// entries returns the size of a map in a struct of another package.
func entries(of any, field string) int { return reflect.ValueOf(of).Elem().FieldByName(field).Len() }

// containerLogs reads the output of the deployment's containers.
func (e *Engine) containerLogs(ctx context.Context, project, deployment string, since time.Time, follow bool, fn func(time.Time, bool, string) error) error {
	found, err := e.ContainersOf(ctx, daemon.App(project, deployment))
	for _, c := range found {
		err = errors.Join(err, e.ReadLogs(ctx, c.ID, containers.LogOptions{Since: since, Follow: follow}, fn))
	}
	return err
}

// responds reports whether an endpoint responds to HTTP, with any status.
func responds(endpoint string) bool {
	res, err := (&http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}).Head(endpoint)
	return err == nil && res.Body.Close() == nil
}
