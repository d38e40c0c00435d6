# Builds Bitcoin Core's kernel without debug information, which shortens the build and the links.
# The optimisation level is unchanged. The Makefile passes this file in CMAKE_TOOLCHAIN_FILE.
set(APPEND_CXXFLAGS "-g0" CACHE STRING "")
