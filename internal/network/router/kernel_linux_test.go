//go:build faults && amd64

package router

import (
	"bytes"
	"debug/elf"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// kernelModules are those that the tests need, and br_netfilter, which Docker loads.
var kernelModules = []string{"wireguard", "veth", "br_netfilter", "nft_chain_nat", "nft_nat", "nft_masq", "nft_ct", "nft_numgen", "nft_reject_ipv4", "nf_conntrack_netlink"}

const passed = "the tests in the virtual machine passed"

// TestKernelWireGuard runs the router's tests on Debian's kernel in a virtual machine without a network device, because the
// machine's own kernel may have no WireGuard. This test binary is the virtual machine's init process.
func TestKernelWireGuard(t *testing.T) {
	root := os.Getenv("KONTIKI_KERNEL")
	kernels, _ := filepath.Glob(filepath.Join(root, "boot/vmlinuz-*"))
	if root == "" || len(kernels) == 0 {
		t.Fatal("this test requires a kernel and QEMU: run scripts/setup kernel")
	}
	var disk initramfs
	disk.addProgram(t, "/init", os.Args[0])
	for _, name := range []string{"ip", "nft", "nsenter", "cat"} {
		disk.addProgram(t, "/bin/"+name, name)
	}
	for i, path := range modulesInOrder(t, root) {
		disk.addFile(t, fmt.Sprintf("/modules/%02d", i), path)
	}
	disk.addFile(t, "/etc/protocols", "/etc/protocols")
	disk.add("TRAILER!!!", 0, nil)
	image := filepath.Join(t.TempDir(), "initramfs")
	if err := os.WriteFile(image, disk.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	qemu := exec.CommandContext(t.Context(), "qemu-system-x86_64", "-m", "1024", "-nographic", "-nic", "none", "-no-reboot",
		"-kernel", kernels[0], "-initrd", image, "-append", "console=ttyS0 quiet panic=-1 "+wantTunnel+"=kernel")
	qemu.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := qemu.CombinedOutput()
	if t.Logf("%s", out); err != nil || !bytes.Contains(out, []byte(passed)) {
		t.Errorf("the tests failed on %s: %v", filepath.Base(kernels[0]), err)
	}
}

func init() {
	if os.Getpid() != 1 || os.Args[0] != "/init" {
		return
	}
	err := errors.Join(os.Setenv("PATH", "/bin"), os.Mkdir("/run", 0o755), os.Mkdir("/tmp", 0o777))
	for dir, kind := range map[string]string{"/proc": "proc", "/sys": "sysfs", "/dev": "devtmpfs"} {
		err = errors.Join(err, os.MkdirAll(dir, 0o755), unix.Mount(kind, dir, kind, 0, ""))
	}
	modules, _ := filepath.Glob("/modules/*")
	for _, path := range modules {
		module, failed := os.ReadFile(path)
		if failed = errors.Join(failed, unix.InitModule(module, "")); failed != nil && !errors.Is(failed, unix.ENODEV) { // for another CPU
			err = errors.Join(err, fmt.Errorf("%s: %w", path, failed))
		}
	}
	if err == nil {
		tests := exec.Command("/init", "-test.run=^TestRouter", "-test.v", "-test.parallel=1", "-test.timeout=25m")
		tests.Stdout, tests.Stderr = os.Stdout, os.Stderr
		err = tests.Run()
	}
	if fmt.Println(err); err == nil {
		fmt.Println(passed)
	}
	_ = unix.IoctlSetInt(1, unix.TCSBRK, 1) // waits until the console has sent everything
	panic(unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART))
}

// modulesInOrder returns the files of kernelModules, each after those that it depends on.
func modulesInOrder(t *testing.T, root string) (ordered []string) {
	files := map[string]string{}
	err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if name, ok := strings.CutSuffix(filepath.Base(path), ".ko"); ok {
			files[strings.ReplaceAll(name, "-", "_")] = path
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	var visit func(name string)
	visit = func(name string) {
		path := files[strings.ReplaceAll(name, "-", "_")]
		if slices.Contains(ordered, path) {
			return
		}
		module, err := elf.Open(path)
		if err != nil {
			t.Fatalf("module %s: %v", name, err)
		}
		defer module.Close()
		info, err := module.Section(".modinfo").Data()
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range regexp.MustCompile(`\bdepends=([\w,-]+)|softdep=pre: (crc32c)`).FindAllSubmatch(info, -1) {
			for dependency := range strings.SplitSeq(string(match[1]), ",") {
				if dependency == "" {
					dependency = "crc32c_generic"
				}
				if files[strings.ReplaceAll(dependency, "-", "_")] != "" { // otherwise it is built in
					visit(dependency)
				}
			}
		}
		ordered = append(ordered, path)
	}
	for _, name := range kernelModules {
		visit(name)
	}
	return ordered
}

// initramfs is an archive in cpio's newc format.
type initramfs struct {
	bytes.Buffer
	added []string
}

func (a *initramfs) add(name string, mode int, content []byte) {
	if slices.Contains(a.added, name) {
		return
	}
	if dir := filepath.Dir(name); len(dir) > 1 {
		a.add(dir, unix.S_IFDIR|0o755, nil)
	}
	a.added = append(a.added, name)
	fmt.Fprintf(a, "070701%08x%08x%016x%08x%08x%08x%032x%08x%08x%s\x00", len(a.added), mode, 0, 1, 0, len(content), 0, len(name)+1, 0, name)
	for _, part := range [][]byte{nil, content} {
		a.Write(part)
		a.Write(make([]byte, -a.Len()&3))
	}
}

func (a *initramfs) addFile(t *testing.T, name, path string) {
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	a.add(name, unix.S_IFREG|0o755, content)
}

// addProgram adds a program with its shared libraries.
func (a *initramfs) addProgram(t *testing.T, name, program string) {
	path, err := exec.LookPath(program)
	if err != nil {
		t.Fatal(err)
	}
	a.addFile(t, name, path)
	libraries, _ := exec.Command("ldd", path).Output() // it fails for a static program
	for _, library := range regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1) {
		a.addFile(t, library, library)
	}
}
