# A host that's similar to Alpine Linux, from Debian's packages. BASE is the image of a bare host.
ARG BASE
FROM ${BASE} AS alpine

RUN set -eu; \
    export DEBIAN_FRONTEND=noninteractive SUDO_FORCE_REMOVE=yes; \
    echo 'deb http://deb.debian.org/debian bookworm main' >/etc/apt/sources.list; \
    apt-get -q update; \
    apt-get -q install -y --no-install-recommends haproxy; \
    apt-get -q install -y --no-install-recommends --purge busybox opendoas openrc systemd- systemd-sysv- sudo- curl-; \
    rm -rf /etc/init.d/* /etc/runlevels/*/* /etc/rc?.d /etc/systemd

COPY rootfs/ /
COPY convert /usr/local/lib/lab/
RUN /usr/local/lib/lab/convert

# BusyBox's signal for a clean shutdown.
STOPSIGNAL SIGUSR2
