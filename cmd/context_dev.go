package cmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"kontiki/errs"
	"kontiki/internal/config"
)

// A node of kontiki server --dev has a context of its own: a file beside the user's context file, which the process keeps locked. The kernel ends
// the lock with the process, however that ends, and from then on the file counts no more. So the user's own context is never touched.

const (
	devPrefix = "dev-"
	devSuffix = ".yaml"
	// devProbe is how long a --dev node may take for one answer.
	devProbe = 5 * time.Second
	// devLook is the time between two looks whether a --dev node is there.
	devLook = 20 * time.Millisecond
)

// devPlace is the file by which the user's commands find the --dev node of this process. Its file has no server yet while the node starts:
// commands wait for it then. Without a home folder there is none.
type devPlace struct {
	file string // "" for none

	mu   sync.Mutex
	held []*os.File // locked: the file, and what it was before
	gone bool
}

// claimDev has the user's commands wait for the --dev node that this process starts, until retract is called or the process ends.
func (a *app) claimDev() (*devPlace, error) {
	dir, err := a.contextDir()
	if err != nil {
		return &devPlace{}, nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return &devPlace{}, fmt.Errorf("make folder of the context file: %w", err)
	}
	// Ordered by time: its name says which of several nodes is the newest.
	d := &devPlace{file: filepath.Join(dir, fmt.Sprintf("%s%020d-%d%s", devPrefix, time.Now().UnixNano(), os.Getpid(), devSuffix))}
	if err := d.publish(access{}); err != nil {
		return &devPlace{}, err
	}
	return d, nil
}

// publish says where the node is.
func (d *devPlace) publish(x access) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.file == "" || d.gone {
		return nil
	}
	content, err := contextText(x)
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(d.file), ".dev-*")
	if err != nil {
		return fmt.Errorf("write the node's context: %w", err)
	}
	_, err = f.Write(content)
	if err = errors.Join(err, syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)); err == nil {
		err = os.Rename(f.Name(), d.file)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("write the node's context: %w", err), f.Close(), os.Remove(f.Name()))
	}
	d.held = append(d.held, f) // the earlier one stays locked: who has just opened it would take the node for ended
	return nil
}

// retract ends what claimDev has begun.
func (d *devPlace) retract() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.file == "" || d.gone {
		return
	}
	d.gone = true
	_ = os.Remove(d.file) // without the lock it would not count either
	for _, f := range d.held {
		_ = f.Close()
	}
}

// devContext is the context of a --dev node that runs.
type devContext struct {
	access
	file string
}

// dev gives the newest --dev node of this user that runs, nil without one. What flags or the environment say of a cluster wins, and for a job,
// which no terminal controls, the context file: it goes where it went before somebody tried something beside it. One that runs
// and does not answer is an error: the command is not for the cluster that the user has besides.
func (a *app) dev() (*devContext, error) {
	if !a.devSought {
		a.devSought = true
		a.devFound, a.devErr = a.findDev()
	}
	return a.devFound, a.devErr
}

func (a *app) findDev() (*devContext, error) {
	if len(a.access.servers) > 0 || a.access.token != "" || a.access.ca != "" {
		return nil, nil
	}
	for _, key := range []string{"KONTIKI_SERVER", "KONTIKI_TOKEN", "KONTIKI_CA", "KONTIKI_CONTEXT"} {
		if a.Getenv(key) != "" {
			return nil, nil
		}
	}
	if !a.Attended {
		if stored, _ := a.storedServer(); stored != "" {
			return nil, nil
		}
	}
	dir, err := a.contextDir()
	if err != nil {
		return nil, nil
	}
	var ended []string
	for until := time.Now().Add(a.patience()); ; time.Sleep(devLook) {
		running, passed := devNodes(dir)
		ended = append(ended, passed...)
		if len(running) == 0 {
			a.announceEnd(ended)
			return nil, nil
		}
		newest := running[0]
		if len(newest.servers) > 0 && answers(newest.access) {
			a.announceDev(newest, running[1:])
			return newest, nil
		}
		if time.Now().After(until) {
			return nil, a.silent(newest)
		}
	}
}

// devNodes gives the --dev nodes that run, the newest first, and the addresses of those that have ended without a word.
func devNodes(dir string) (running []*devContext, ended []string) {
	files, _ := filepath.Glob(filepath.Join(dir, devPrefix+"*"+devSuffix)) // the pattern is good
	slices.Sort(files)
	slices.Reverse(files)
	for _, file := range files {
		switch x, runs := readDev(file); {
		case x == nil:
		case runs:
			running = append(running, &devContext{*x, file})
		default:
			ended = append(ended, x.servers...)
		}
	}
	return running, ended
}

// readDev reads the context of a --dev node, and reports whether that runs. It has no server while the node starts. It is nil when it is not
// this user's alone, and that of a node that has ended is removed.
func readDev(file string) (x *access, runs bool) {
	if !ownFile(file) {
		return nil, false
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, false
	}
	defer f.Close()
	runs = errors.Is(syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB), syscall.EWOULDBLOCK)
	found, err := config.ReadFlat(file, contextKeys, "kontiki server --dev")
	if !runs {
		_ = os.Remove(file) // it is never used again
	}
	if err != nil {
		return nil, false
	}
	return &access{servers: splitList(found["server"].Text), token: found["token"].Text, ca: found["ca"].Text}, runs
}

// answers reports whether a node of the context's cluster is there, ready or not.
func answers(x access) bool {
	c, err := x.client(devProbe)
	if err != nil {
		return false
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), devProbe)
	defer cancel()
	return errs.CodeOf(c.Ready(ctx)) != errs.Internal // one that is not reached gives no code
}

// announceDev says which cluster is used where that could be another one.
func (a *app) announceDev(d *devContext, others []*devContext) {
	var at []string
	for _, o := range others {
		at = append(at, o.servers...)
	}
	if len(at) > 0 {
		a.notice("%s run: this uses the newest, at %s, and not %s", count(len(at)+1, "--dev node", "--dev nodes"), d.servers[0], strings.Join(at, ", "))
	}
	if stored, file := a.storedServer(); stored != "" {
		a.notice("this uses the --dev node at %s, and not %s of %s\n  next: to use that one: KONTIKI_CONTEXT=%s kontiki …", d.servers[0], stored, file, shellWord(file))
	}
}

// announceEnd says that another cluster is in the place of --dev nodes that were killed.
func (a *app) announceEnd(ended []string) {
	if stored, file := a.storedServer(); stored != "" && len(ended) > 0 {
		a.notice("the --dev node at %s has ended: this uses %s of %s", strings.Join(ended, ", "), stored, file)
	}
}

// silent is the error for a --dev node that runs and does not answer.
func (a *app) silent(d *devContext) error {
	which := "that is starting"
	if len(d.servers) > 0 {
		which = "at " + d.servers[0]
	}
	hint := "wait for it, or stop that kontiki server --dev"
	if stored, file := a.storedServer(); stored != "" {
		hint += "; to use " + stored + ": KONTIKI_CONTEXT=" + shellWord(file) + " kontiki …"
	}
	return errs.New(errs.Unavailable, "the --dev node %s does not answer", which).WithHint("%s", hint)
}

// storedServer gives the first server of the user's own context, "" without one.
func (a *app) storedServer() (server, file string) {
	stored, err := a.loadContext()
	if err != nil || len(stored.servers) == 0 {
		return "", ""
	}
	file, _ = a.contextPath() // it was just read
	return stored.servers[0], file
}
