// First part of each preloaded library.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <time.h>

// Returns the number in the file SETTING, or 0.
static long setting(void)
{
	FILE *file = fopen(SETTING, "re");
	long value = 0;
	if (!file)
		return 0;
	if (fscanf(file, "%ld", &value) != 1)
		value = 0;
	fclose(file);
	return value;
}
