// The user and the group with which one thread accesses files, which Swift's Glibc module lacks.
#ifndef CFILEUSER_SHIM_H
#define CFILEUSER_SHIM_H
int setfsuid(unsigned int user);
int setfsgid(unsigned int group);
#endif
