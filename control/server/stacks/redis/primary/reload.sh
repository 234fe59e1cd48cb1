#!/bin/sh
# Replicas connect by themselves.
