#!/bin/sh
# Installs the programs that `./task test-containers` needs in addition to those of
# install-tools.sh. It starts no service: the tests run their own engines. In a container, it also
# prepares the cgroups for them.
set -eu
cd "$(dirname "$0")/.."
PATH=$PATH:/usr/sbin
has() { command -v "$1" >/dev/null; }

missing=
has dockerd || missing="$missing docker.io"
has busybox || missing="$missing busybox-static"
for program in tini iptables kcat; do
  has $program || missing="$missing $program"
done
[ -d /usr/lib/cni ] || missing="$missing containernetworking-plugins"

if [ -n "$missing" ]; then
  # Debian's packages start their services, unless this file forbids it.
  policy=/usr/sbin/policy-rc.d
  if [ ! -e $policy ]; then
    trap 'rm $policy' EXIT
    printf '#!/bin/sh\nexit 101\n' >$policy
    chmod +x $policy
  fi
  apt-get update -q
  DEBIAN_FRONTEND=noninteractive apt-get install -yq --no-install-recommends $missing
  # They would also start at the next boot.
  case $missing in *docker.io*)
    if has systemctl; then systemctl disable docker.service docker.socket containerd.service; fi
    update-rc.d docker disable
    ;;
  esac
fi

if [ ! -x bin/kubernetes/bin/kubelet ]; then
  micromamba create -qy -p "$PWD/bin/kubernetes" --override-channels -c conda-forge \
    kubernetes-node=1.34 kubernetes-server=1.34 kubernetes-client=1.34 etcd coredns
fi

deploy/nest-cgroups.sh
