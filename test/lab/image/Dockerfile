# The lab's hosts: Debian machines with systemd and sshd, like new servers. There are three targets: "host" can install HAProxy
# and keepalived without a network, from package files in the image, "haproxy" runs HAProxy with Debian's default configuration, and
# "rpm" is similar to RHEL. BASE is debian:bookworm-slim, or the same created with debootstrap, if no registry is reachable.
ARG BASE=debian:bookworm-slim
FROM ${BASE} AS host

COPY packages /usr/local/share/lab/
# Don't wait for the disk after each file, because a lost image can be built again. Packages that debootstrap has already
# installed take no time here.
RUN set -eu; \
    echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/lab; \
    export DEBIAN_FRONTEND=noninteractive; \
    apt-get -q -o Acquire::Languages=none update; \
    apt-get -q install -y --no-install-recommends $(grep -v '^#' /usr/local/share/lab/packages); \
    # The package files for "apt-get install haproxy keepalived" on a host.
    mkdir -p /usr/local/share/lab/apt/partial; \
    apt-get -q install -y --no-install-recommends --download-only \
        -o Dir::Cache::archives=/usr/local/share/lab/apt -o Binary::apt::APT::Keep-Downloaded-Packages=true \
        -o APT::Keep-Downloaded-Packages=true haproxy keepalived; \
    mkdir -p /opt/cni; mv /usr/lib/cni /opt/cni/bin; ln -s /opt/cni/bin /usr/lib/cni; \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin /var/cache/apt/archives/*.deb /usr/share/doc/* /usr/share/man/*; \
    # Debian's image prevents packages from starting their services. Hosts have to start them.
    rm -f /usr/sbin/policy-rc.d /etc/ssh/ssh_host_* /etc/fstab /etc/apt/sources.list /etc/apt/sources.list.d/*

COPY rootfs/ /

RUN set -eu; \
    /usr/local/lib/lab/index-packages /usr/local/share/lab/apt; \
    useradd --create-home --shell /bin/bash ops; \
    useradd --create-home --shell /bin/bash nosudo; \
    chmod 0440 /etc/sudoers.d/ops; \
    mkdir -p /etc/cni/net.d /etc/lab /var/log/journal; \
    : >/etc/machine-id; \
    rm -f /var/lib/dbus/machine-id; \
    # Containers have no hardware. Without the units that search for it, they boot several times faster.
    cd /lib/systemd/system/sysinit.target.wants; \
    ls | grep -v -x -e systemd-journald.service -e systemd-journal-flush.service -e systemd-sysctl.service \
        -e systemd-tmpfiles-setup.service | xargs rm; \
    mkdir -p /etc/systemd/system-generators; \
    cd /lib/systemd/system-generators; \
    for generator in $(ls | grep -v sysv); do ln -s /dev/null "/etc/systemd/system-generators/$generator"; done; \
    systemctl set-default multi-user.target; \
    systemctl enable ssh.service lab-boot.service lab-cut.service; \
    systemctl mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer e2scrub_reap.service \
        fstrim.timer getty.target systemd-logind.service systemd-remount-fs.service tmp.mount \
        systemd-update-utmp.service systemd-update-utmp-runlevel.service \
        systemd-udevd.service systemd-udevd-control.socket systemd-udevd-kernel.socket systemd-udev-trigger.service

# systemd's signal for a clean shutdown, which "docker stop" sends.
STOPSIGNAL SIGRTMIN+3
CMD ["/bin/sh", "/usr/local/lib/lab/init"]

FROM host AS haproxy
RUN set -eu; \
    export DEBIAN_FRONTEND=noninteractive; \
    apt-get -q update; \
    apt-get -q install -y --no-install-recommends haproxy; \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin

FROM host AS rpm
COPY rpm/ /usr/local/share/lab/rpm/
RUN /usr/local/share/lab/rpm/build
