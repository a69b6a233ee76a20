// Lets a wheel that is built with a new glibc (Ubuntu 24.04) run with an older one (Ubuntu 22.04).
//
// .NET calls fmod and fmodf for the operator %. glibc 2.38 added new versions of both, and the linker takes the newest
// one. So Directory.Build.targets redirects the calls here (--wrap), to the first versions, which every glibc has.

#ifdef __aarch64__
#define FIRST_VERSION "GLIBC_2.17"
#else
#define FIRST_VERSION "GLIBC_2.2.5"
#endif

double first_fmod(double x, double y);
float first_fmodf(float x, float y);
__asm__(".symver first_fmod, fmod@" FIRST_VERSION);
__asm__(".symver first_fmodf, fmodf@" FIRST_VERSION);

double __wrap_fmod(double x, double y) { return first_fmod(x, y); }
float __wrap_fmodf(float x, float y) { return first_fmodf(x, y); }
