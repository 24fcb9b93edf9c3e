#!/bin/bash
# Builds the disk of a Debian server with systemd, cgroups v2, AppArmor, systemd-resolved and sshd.
#   build-disk.sh DIR SUITE
# Writes disk.img, vmlinuz, initrd and an SSH key to DIR. DIR/root is kept, so a second build takes seconds.
set -euo pipefail
dir=$1 suite=$2 root=$1/root
mkdir -p "$dir"
if [ ! -e "$root/.bootstrapped" ]; then
  rm -rf "$root"
  debootstrap --variant=minbase "$suite" "$root" ${MESH_SPEC_MIRROR:-}
  touch "$root/.bootstrapped"
fi

inside() {
  unshare --mount --pid --fork --mount-proc="$root/proc" chroot "$root" \
    env -u TMPDIR DEBIAN_FRONTEND=noninteractive LC_ALL=C "$@"
}
put() { install -D -m "${2:-644}" /dev/stdin "$root$1"; }

# apt uses the host's name resolution until the guest's own is configured below.
cp --remove-destination /etc/hosts /etc/resolv.conf "$root/etc/"
[ ! -e "$root/etc/apt/sources.list.mirror" ] || mv "$root/etc/apt/sources.list"{.mirror,}
printf '#!/bin/sh\nexit 101\n' | put /usr/sbin/policy-rc.d 755
echo force-unsafe-io | put /etc/dpkg/dpkg.cfg.d/unsafe-io
printf 'MODULES=list\nCOMPRESS=gzip\n' | put /etc/initramfs-tools/conf.d/small
printf '%s\n' virtio_pci virtio_blk ext4 | put /usr/share/initramfs-tools/modules.d/virtio
inside apt-get -qq update
inside apt-get -qq install -y --no-install-recommends \
  linux-image-cloud-amd64 systemd systemd-sysv dbus dbus-user-session libpam-systemd udev kmod apparmor \
  openssh-server sudo curl ca-certificates iproute2 iptables procps dnsmasq-base busybox-static runc skopeo umoci uidmap

# The guest's only package source has libatomic1, bubblewrap and passt, which `mesh setup` installs, and no git.
rm -rf "$root/srv/apt" "$root/srv/profiles"
mkdir -p "$root/srv/apt" "$root/srv/profiles"
inside sh -ec 'cd /srv/apt; apt-get -qq download libatomic1 bubblewrap passt
  for file in *.deb; do
    dpkg-deb -f "$file"
    printf "Filename: ./%s\nSize: %s\nSHA256: %s\n\n" "$file" "$(stat -c %s "$file")" "$(sha256sum < "$file" | cut -c-64)"
  done > Packages
  cd /srv/profiles; apt-get -qq download apparmor-profiles; dpkg-deb -x ./*.deb .'
# Ubuntu 25.04 and later load this profile by default. Debian 13 has it among its optional profiles.
find "$root/srv/profiles" -name bwrap-userns-restrict -exec cp {} "$dir/" \;
# This package replaces /etc/resolv.conf, so it comes last.
inside apt-get -qq install -y --no-install-recommends systemd-resolved
inside apt-get clean
rm -rf "$root/usr/sbin/policy-rc.d" "$root/srv/profiles" "$root"/var/lib/apt/lists/*_*
mv "$root/etc/apt/sources.list"{,.mirror}
echo 'deb [trusted=yes] file:/srv/apt ./' | put /etc/apt/sources.list

echo server | put /etc/hostname
printf '127.0.0.1 localhost\n127.0.1.1 server\n::1 localhost\n' | put /etc/hosts
ln -sfn ../run/systemd/resolve/stub-resolv.conf "$root/etc/resolv.conf"
echo '/dev/vda / ext4 defaults 0 0' | put /etc/fstab
put /etc/systemd/network/20-wired.network <<'END'
[Match]
Driver=virtio_net
[Network]
Address=10.0.2.15/24
Gateway=10.0.2.2
LLMNR=no
IPv6AcceptRA=no
END
# The guest cannot reach anything, so the provider's DNS server is a network namespace inside it.
put /etc/systemd/system/provider-dns.service <<'END'
[Unit]
After=systemd-networkd.service
[Service]
ExecStartPre=/bin/sh -ec 'ip netns add provider; ip link add provider type veth peer name eth0 netns provider; \
  ip link set provider up; ip -n provider link set eth0 up; ip -n provider address add 10.0.3.53/24 dev eth0; \
  ip -n provider route add default via 10.0.3.15'
ExecStart=/bin/ip netns exec provider dnsmasq --keep-in-foreground --no-resolv --no-hosts \
  --local=/example.com/ --host-record=api.example.com,192.0.2.7 --host-record=example.com,192.0.2.8
[Install]
WantedBy=multi-user.target
END
put /etc/systemd/network/30-provider.network <<'END'
[Match]
Name=provider
[Network]
Address=10.0.3.15/24
DNS=10.0.3.53
LLMNR=no
LinkLocalAddressing=no
END
inside systemctl --quiet enable systemd-networkd systemd-resolved provider-dns
inside systemctl --quiet mask getty@tty1.service serial-getty@ttyS0.service apt-daily.timer apt-daily-upgrade.timer
mkdir -p "$root/etc/systemd/system-generators"
ln -sf /dev/null "$root/etc/systemd/system-generators/systemd-ssh-generator"

grep -q '^deploy:' "$root/etc/passwd" || inside useradd -m -s /bin/bash deploy
[ -e "$dir/key" ] || ssh-keygen -q -t ed25519 -N '' -C vm -f "$dir/key"
for home in /root /home/deploy; do put "$home/.ssh/authorized_keys" < "$dir/key.pub"; done
inside chown -R deploy: /home/deploy

cp "$(ls -v "$root"/boot/vmlinuz-* | tail -n 1)" "$dir/vmlinuz"
cp "$(ls -v "$root"/boot/initrd.img-* | tail -n 1)" "$dir/initrd"
rm -f "$dir"/disk.{img,new}
mkfs.ext4 -q -E lazy_itable_init=0 -d "$root" "$dir/disk.new" 8G
mv "$dir/disk.new" "$dir/disk.img"
