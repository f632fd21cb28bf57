package manual

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// emptyMachines returns a workstation whose user admin has the CLI and the package, and the machines a, b and c, which that user can
// reach with ssh as root and as admin.
func emptyMachines(t *testing.T) (workstation *dockertest.Machine, machines []*dockertest.Machine) {
	t.Helper()
	workstation = installed(t, "workstation")
	key := workstation.Run(t, "mv kontiki.deb /home/admin/kontiki_1.0.0_$(dpkg --print-architecture).deb\n"+
		asAdmin("ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519; cat ~/.ssh/id_ed25519.pub"))
	for _, name := range []string{"a", "b", "c"} {
		m := dockertest.NewMachine(t, name)
		m.Run(t, `useradd -m admin; echo 'admin ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/admin
for home in /root /home/admin; do mkdir -p $home/.ssh; echo '`+key+`' > $home/.ssh/authorized_keys; done`)
		workstation.Run(t, asAdmin("printf 'Host "+name+"\\nHostName "+m.Address+"\\nStrictHostKeyChecking accept-new\\n' >> ~/.ssh/config"))
		machines = append(machines, m)
	}
	return workstation, machines
}

func TestSystemClusterIsSetUpOverSSH(t *testing.T) {
	t.Parallel()
	workstation, machines := emptyMachines(t)
	a, b, c := machines[0], machines[1], machines[2]
	var all string
	run := func(code int, line string, texts ...string) {
		t.Helper()
		out, got := workstation.Try(t, asAdmin(line))
		if all += out; got != code {
			t.Fatalf("%s exited with %d, want %d:\n%s", line, got, code, out)
		}
		harness.WantText(t, out, texts...)
	}
	const create = "kontiki cluster create root@a admin@b --no-docker --base-domain apps.test "
	b.Run(t, "mv /etc/sudoers.d/admin .")
	run(1, create+"--yes", "cannot run commands as root on admin@b")
	b.Run(t, "mv admin /etc/sudoers.d")
	run(0, create+"--dry-run", "install Kontiki 1.0.0 on admin@b", "join admin@b as node b at "+b.Address)
	a.Run(t, "! command -v kontiki")

	// The first run fails after it has created the cluster.
	b.Run(t, "mkdir -p /var/lib/kontiki; touch /var/lib/kontiki/tls")
	run(1, create+"--yes", "failed to join the cluster on admin@b", "run the command again")
	b.Run(t, "rm /var/lib/kontiki/tls")
	run(0, create+"--yes", "The cluster is ready with a, b")
	run(0, "kontiki node add root@c --no-docker --yes; kontiki node add root@c --no-docker --yes", "join root@c as node c", "No changes")
	run(0, "mkdir site; for page in old new; do echo $page > site/index.html; kontiki deploy site -p shop -y; done", "(3/3 replicas)")
	harness.Await(t, "node c has switched to the second deployment", 20*time.Second, func() error {
		if page := c.Run(t, "curl -sH 'Host: shop.apps.test' http://127.0.0.1/"); strings.TrimSpace(page) != "new" {
			return fmt.Errorf("it responds with %q", page)
		}
		return nil
	})
	harness.WantText(t, c.Run(t, "for host in shop d1--shop; do curl -sw '%{http_code} ' -o /dev/null -H \"Host: $host.apps.test\" http://127.0.0.1/; done"), "200 403")

	workstation.Run(t, "mv /home/admin/*.deb kontiki.deb")
	nextVersion(t, workstation)
	workstation.Run(t, "mv kontiki.deb /home/admin/kontiki_1.0.1_$(dpkg --print-architecture).deb")
	run(0, "for i in 1 2; do kontiki cluster upgrade --yes -o StrictHostKeyChecking=accept-new; done", "Upgraded 3 nodes", "No changes")
	for _, m := range machines {
		m.Run(t, "dpkg-query -W kontiki | grep 1:1.0.1; cmp /usr/bin/kontiki /proc/$(systemctl show -P MainPID kontiki)/exe")
		all += m.Run(t, "journalctl --no-pager") // sudo logs its commands
	}
	token := strings.TrimSpace(workstation.Run(t, "sed -n 's/^ *token: *//p' /home/admin/.config/kontiki/context.yaml"))
	if token == "" || strings.Contains(all, token) {
		t.Errorf("the admin token %q is empty, printed or logged", token)
	}
}
