// Prints the page of a site, by the resolver of the C library that this is linked with.
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

int main(int count, char **words) {
    static const char request[] = "GET / HTTP/1.0\r\n\r\n";
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *found;
    int error = count == 2 ? getaddrinfo(words[1], "80", &hints, &found) : EAI_FAIL;
    if (error != 0) {
        puts(gai_strerror(error));
        return 1;
    }
    // Only the first address counts, as for a client that does not try again.
    int site = socket(found->ai_family, SOCK_STREAM, 0);
    if (connect(site, found->ai_addr, found->ai_addrlen) != 0 || write(site, request, strlen(request)) < 0) {
        perror("fetch");
        return 1;
    }
    char bytes[256];
    for (ssize_t length; (length = read(site, bytes, sizeof bytes)) > 0;) {
        fwrite(bytes, 1, length, stdout);
    }
    return 0;
}
