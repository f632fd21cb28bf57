package sim

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"time"
)

// runDeterministic runs a Go program deterministically for a seed. The program uses one processor, and its runtime's random
// numbers are seeded. Nothing depends on real time: garbage collection starts only at 2 GiB, the runtime's preemption
// thread stays stopped, and the clock is frozen, because a mutex changes its handoff mode after waiters have waited for
// a millisecond. The program must call startupDone. If the system does not allow this, the program runs normally and why
// gives the reason.
func runDeterministic(program func() *exec.Cmd, seed uint64) (why, err error) {
	runtime.LockOSThread() // only the thread that started a traced process may control it
	defer runtime.UnlockOSThread()
	cmd := program()
	cmd.Env = append(cmd.Env, "GOMAXPROCS=1", "GOGC=off", "GOMEMLIMIT=2GiB", "GODEBUG=asyncpreemptoff=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Ptrace: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err, program().Run()
	}
	monitor, why := begin(cmd.Process.Pid, seed)
	if why == nil {
		why = serializeStartup(cmd.Process.Pid, monitor)
	}
	if why != nil {
		why = errors.Join(why, cmd.Process.Kill())
	}
	if monitor != 0 {
		_, _ = syscall.Wait4(monitor, nil, wall, nil) // the process cannot exit until this traced thread is reaped
	}
	if err = cmd.Wait(); why != nil {
		err = program().Run()
	}
	return why, err
}

// From linux/wait.h and linux/auxvec.h.
const (
	wall        = 0x40000000 // __WALL: threads too
	auxvRandom  = 25         // AT_RANDOM
	auxvLibrary = 33         // AT_SYSINFO_EHDR
)

// begin runs a process from before its first instruction until it has started the runtime's monitor thread, which is its
// first. It returns that thread, and leaves both stopped.
func begin(pid int, seed uint64) (monitor int, err error) {
	var status syscall.WaitStatus
	if _, err := syscall.Wait4(pid, &status, 0, nil); err != nil {
		return 0, err
	}
	if err := errors.Join(prepare(pid, seed), syscall.PtraceSetOptions(pid, syscall.PTRACE_O_TRACECLONE)); err != nil {
		return 0, err
	}
	for status.Stopped() {
		if err := syscall.PtraceCont(pid, 0); err != nil {
			return 0, err
		}
		if _, err := syscall.Wait4(pid, &status, 0, nil); err != nil {
			return 0, err
		}
		if status.TrapCause() != syscall.PTRACE_EVENT_CLONE {
			continue
		}
		thread, err := syscall.PtraceGetEventMsg(pid)
		if err != nil {
			return 0, err
		}
		_, err = syscall.Wait4(int(thread), &status, wall, nil)
		return int(thread), err
	}
	return 0, errors.New("the program exited before its runtime started")
}

// startupSignal is ignored by a program that is not traced.
const startupSignal = syscall.SIGWINCH

// startupDone ends serializeStartup. From here on, all goroutines run on the main thread.
func startupDone() error { return syscall.Tgkill(os.Getpid(), os.Getpid(), startupSignal) }

// serializeStartup holds the main thread at each system call until the other threads sleep. It releases the process once that
// calls startupDone or exits.
//
// While packages are initialized, the runtime passes its processor between threads, and creates another thread if the previous
// one is not asleep yet. A thread's stacks are on the heap, so that race would shift all later addresses, and with them the
// iteration order of maps with pointer keys, such as the children of a context.
func serializeStartup(pid, monitor int) error {
	if err := syscall.PtraceSetOptions(pid, syscall.PTRACE_O_TRACEEXIT); err != nil {
		return err
	}
	for {
		var status syscall.WaitStatus
		if err := syscall.PtraceSyscall(pid, 0); err != nil {
			return err
		}
		if _, err := syscall.Wait4(pid, &status, 0, nil); err != nil {
			return err
		}
		if status.StopSignal() != syscall.SIGTRAP || status.TrapCause() == syscall.PTRACE_EVENT_EXIT {
			return syscall.PtraceDetach(pid)
		}
		for anyAwake(pid, monitor) {
			time.Sleep(50 * time.Microsecond) // the kernel has no notification for this
		}
	}
}

// anyAwake reports whether a thread other than the main thread and the monitor can run.
func anyAwake(pid, monitor int) bool {
	threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid)) // the next ptrace call reports a process that is gone
	return slices.ContainsFunc(threads, func(thread os.DirEntry) bool {
		if thread.Name() == strconv.Itoa(pid) || thread.Name() == strconv.Itoa(monitor) {
			return false
		}
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%s/stat", pid, thread.Name()))
		return err == nil && !bytes.Contains(stat, []byte(") S "))
	})
}

// prepare overwrites the kernel's random bytes, which seed the Go runtime, with the seed, and freezes the clock.
func prepare(pid int, seed uint64) error {
	auxv, err := os.ReadFile(fmt.Sprintf("/proc/%d/auxv", pid))
	for ; err == nil && len(auxv) >= 16; auxv = auxv[16:] {
		at := uintptr(binary.NativeEndian.Uint64(auxv[8:]))
		switch binary.NativeEndian.Uint64(auxv) {
		case auxvRandom:
			dice := binary.NativeEndian.AppendUint64(nil, seed|1<<63)
			_, err = syscall.PtracePokeData(pid, at, binary.NativeEndian.AppendUint64(dice, ^seed))
		case auxvLibrary:
			err = stopClock(pid, at)
		}
	}
	return err
}

// frozenClockCode is machine code for a function that sets the time at RSI to 1000 s and returns 0.
var frozenClockCode = []byte{
	0x48, 0xc7, 0x06, 0xe8, 0x03, 0, 0, // mov qword ptr [rsi], 1000
	0x48, 0xc7, 0x46, 0x08, 0, 0, 0, 0, // mov qword ptr [rsi+8], 0
	0x31, 0xc0, 0xc3, // xor eax, eax; ret
}

// stopClock replaces the vDSO function that reads the clock.
func stopClock(pid int, library uintptr) error {
	if runtime.GOARCH != "amd64" {
		return errors.New("the clock is stopped on amd64 only")
	}
	image := make([]byte, 2*os.Getpagesize())
	n, err := syscall.PtracePeekData(pid, library, image)
	if n == 0 {
		return err
	}
	file, err := elf.NewFile(bytes.NewReader(image[:n]))
	if err != nil {
		return err
	}
	symbols, err := file.DynamicSymbols()
	if err != nil {
		return err
	}
	for _, s := range symbols {
		if s.Name == "__vdso_clock_gettime" {
			_, err := syscall.PtracePokeData(pid, library+uintptr(s.Value), frozenClockCode)
			return err
		}
	}
	return errors.New("the kernel's library has no clock")
}
