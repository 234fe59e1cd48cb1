# hearsay-home, as a provider by default. image.sh builds the image.
# The context has the empty folder `data`, and the folder `root` with the programs and their shared libraries.
FROM scratch
COPY root /
COPY --chown=65534:65534 data /data
USER 65534:65534
ENV HEARSAY_HOME_DATA=/data
EXPOSE 7490 7491 7492 7492/udp 8883
ENTRYPOINT ["hearsay-home"]
CMD ["provider"]
