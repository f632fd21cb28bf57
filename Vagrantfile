# Three virtual machines that become one cluster: n1 creates it, n2 and n3 join. Run: make package && vagrant up
#
# Each has an address on a private network; from the host:
#   vagrant ssh n1 -c 'kontiki peers'
#   curl -H 'Host: hello.kontiki.localhost' http://192.168.56.11:7480/

NODES = { "n1" => "192.168.56.11", "n2" => "192.168.56.12", "n3" => "192.168.56.13" }
PROVISION = "/vagrant/packaging/provision"

Vagrant.configure("2") do |config|
  config.vm.box = "debian/bookworm64"
  config.vm.synced_folder ".", "/vagrant", type: "rsync", rsync__exclude: [".git/", "bin/package/"]
  NODES.each do |name, address|
    config.vm.define name do |machine|
      machine.vm.hostname = name
      machine.vm.network "private_network", ip: address
      if name == "n1"
        machine.vm.provision "node", type: "shell", inline: "#{PROVISION} #{address}"
        next
      end
      # Once this machine is up, create a single-use join token on n1.
      machine.trigger.after :up do |trigger|
        trigger.name = "join the cluster"
        trigger.ruby do |_env, node|
          unless node.communicate.test("test -e /var/lib/kontiki/identity.json", sudo: true)
            token = `vagrant ssh n1 -c 'kontiki token join 2>/dev/null'`.strip
            node.communicate.sudo("echo '#{token}' | #{PROVISION} #{address} https://#{NODES["n1"]}:7400")
          end
        end
      end
    end
  end
end
